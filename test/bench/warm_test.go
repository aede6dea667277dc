package bench

import (
	"testing"

	"golang.org/x/sys/unix"
)

// warmMemory uses and frees memory before a step that writes much. Some virtual machines hand free pages to their host,
// and the next write to those takes seven times as long. Whoever ran second would get the pages of the first, and win by that.
// It takes more than a step needs, since the host goes on taking pages meanwhile.
func warmMemory(b *testing.B) {
	b.Helper()
	var info unix.Sysinfo_t
	must(b, unix.Sysinfo(&info))
	size := min(4*uint64(sized().big), uint64(info.Freeram)*uint64(info.Unit)/2)
	pages, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	must(b, err)
	must(b, unix.Munmap(pages))
}
