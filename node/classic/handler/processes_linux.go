package handler

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// canShare tells whether a handler in our group can be killed with all it has started.
const canShare = true

// processes returns all processes by ID.
func processes() map[int]process {
	all := map[int]process{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, f := range files {
		if p, ok := readProcess(f); ok {
			all[p.pid] = p
		}
	}
	return all
}

// Parent returns which process has started another one; 0 if that is not known.
func Parent(pid int) int {
	p, _ := readProcess("/proc/" + strconv.Itoa(pid) + "/stat")
	return p.parent
}

// readProcess parses a proc_pid_stat(5) file. ok is false if the process has exited.
func readProcess(stat string) (p process, ok bool) {
	b, err := os.ReadFile(stat)
	if err != nil {
		return p, false
	}
	// The name, in parentheses, may hold anything.
	text := string(b)
	fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
	if len(fields) < 20 {
		return p, false
	}
	pid, err1 := strconv.Atoi(filepath.Base(filepath.Dir(stat)))
	parent, err2 := strconv.Atoi(fields[1])
	return process{pid: pid, parent: parent, born: fields[19]}, err1 == nil && err2 == nil
}
