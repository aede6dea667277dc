package cluster

import (
	"debug/elf"
	"debug/gosym"
	encoding "encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// lineTables has a *gosym.Table for each program, which is nil unless it is written in Go.
var lineTables sync.Map

func lineTable(proc string) *gosym.Table {
	name, _ := os.Readlink(proc + "exe") // a process that has ended has no callers
	if known, ok := lineTables.Load(name); ok {
		return known.(*gosym.Table)
	}
	var table *gosym.Table
	if program, err := elf.Open(proc + "exe"); err == nil {
		defer program.Close()
		if lines := program.Section(".gopclntab"); lines != nil {
			data, _ := lines.Data()
			table, _ = gosym.NewTable(nil, gosym.NewLineTable(data, program.Section(".text").Addr))
		}
	}
	lineTables.Store(name, table)
	return table
}

// callers returns the lines of clsync from which a waiting thread has made its system call, the innermost first.
// The kernel tells only the stack pointer. So the longest chain of frames that begins near it is taken.
func callers(proc string) (lines []string) {
	table := lineTable(proc)
	var registers []string
	for try := 0; table != nil && len(registers) != 9 && try < 100; try++ { // it may not be asleep yet
		text, _ := os.ReadFile(proc + "syscall")
		registers = strings.Fields(string(text))
	}
	mem, err := os.Open(proc + "mem")
	if err != nil {
		return nil
	}
	defer mem.Close()
	if len(registers) != 9 {
		return nil
	}
	sp, _ := strconv.ParseUint(registers[7], 0, 64)
	longest := 0
	for frame := sp; frame < sp+256; frame += 8 {
		if ours, depth := unwind(table, mem, frame); depth > longest {
			lines, longest = ours, depth
		}
	}
	return lines
}

// unwind follows frame pointers for as long as they lead to code.
func unwind(table *gosym.Table, mem *os.File, frame uint64) (ours []string, depth int) {
	for words := make([]byte, 16); depth < 40; depth++ {
		if _, err := mem.ReadAt(words, int64(frame)); err != nil {
			break
		}
		next, returnTo := encoding.NativeEndian.Uint64(words), encoding.NativeEndian.Uint64(words[8:])
		file, line, function := table.PCToLine(returnTo - 1)
		if function == nil {
			break
		}
		if strings.Contains(function.Name, "clsync/") && !strings.Contains(file, "golang.org") {
			ours = append(ours, fmt.Sprintf("%s/%s:%d", filepath.Base(filepath.Dir(file)), filepath.Base(file), line))
		}
		if next <= frame {
			break
		}
		frame = next
	}
	return ours, depth
}
