package replica

import (
	"fmt"
	"reflect"
	"runtime"
	"testing"
	"time"

	"github.com/clsync/clsync/signature"
)

// largeParts names the maps and slices of the machines that have at least n entries.
func largeParts(v reflect.Value, name string, n int) (found []string) {
	switch v.Kind() {
	case reflect.Map, reflect.Slice:
		if v.Len() >= n {
			return []string{name}
		}
	case reflect.Pointer:
		if v.Type() != reflect.TypeFor[*Core]() {
			return largeParts(v.Elem(), name, n)
		}
	case reflect.Array:
		for i := range v.Len() {
			found = append(found, largeParts(v.Index(i), name, n)...)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			found = append(found, largeParts(v.Field(i), name+"."+v.Type().Field(i).Name, n)...)
		}
	}
	return found
}

// A standby only applies, perhaps for months, and never inspects.
func TestStandbyRemembersNoPaths_I12(t *testing.T) {
	const n = 200
	c, fx := joining(n)
	runOut(c, fx, func(Event) {})
	deletions := changesetOf(n+n/2, nil)
	for i := uint64(1); i <= n/2; i++ {
		deletions.Changeset.Add(signature.PathVersions{Path: signature.Path(fmt.Sprintf("f%03d", i)),
			Versions: []signature.Version{othersVersion(n+i, signature.Signature{Type: signature.Absent})}})
	}
	runOut(c, c.Step(epoch, deletions), func(Event) {})
	c.Step(epoch.Add(brakeMemory), Tick{})
	c.Step(epoch.Add(2*brakeMemory), Tick{})
	if large := largeParts(reflect.ValueOf(c).Elem(), "core", n/2); len(large) > 0 || c.Applied()[other] != n+n/2 {
		t.Errorf("applied %v; still large: %v", c.Applied(), large)
	}
}

func TestMemoryOfABacklogIsGivenBack_I12(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	b := newBench(t)
	before := heap()
	b.step(Hinted{Paths: numbered("%d-%d", 4*shrinkFrom)}) // of files that have gone again
	b.wait(time.Second)
	if kept := heap() - before; kept > 1<<20 || b.State().Dirty > 0 {
		t.Errorf("%d bytes stay, with %+v", kept, b.State())
	}
}
