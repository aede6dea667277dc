package root

import (
	"context"
	"fmt"
	"math"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/node/replica"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/inspect"
	"github.com/clsync/clsync/transfer/disk"
)

// keptSize is the size of the conflict store, and the ID and size of its largest entry.
type keptSize struct {
	bytes, most int64
	id          string
}

func (s *keptSize) add(c disk.Conflict) {
	if s.bytes += c.Space(); c.Space() > s.most {
		s.id, s.most = c.ID, c.Space()
	}
}

// NoteKept notes the size of the conflict store, for the advice given when space runs out.
func (dk *Disk) NoteKept(all []disk.Conflict) {
	s := &keptSize{}
	for _, c := range all {
		s.add(c)
	}
	dk.keptSize.Store(s)
}

// NoteAdded adds a new entry to that size.
func (dk *Disk) NoteAdded(c disk.Conflict) {
	if was := dk.keptSize.Load(); was != nil {
		s := *was
		s.add(c)
		dk.keptSize.CompareAndSwap(was, &s) // a newer count is as good
	}
}

// NoteDropped takes an entry out of that size. It reports whether it was the largest, so that NoteKept is due.
func (dk *Disk) NoteDropped(c disk.Conflict) (largest bool) {
	was := dk.keptSize.Load()
	if was == nil {
		return false
	}
	dk.keptSize.CompareAndSwap(was, &keptSize{was.bytes - c.Space(), was.most, was.id}) // a newer count is as good
	return was.id == c.ID
}

// Room returns the free bytes above the reserve, and whether the file system can clone files. If no
// reserve is configured the room is unlimited, unless always is set.
func (dk *Disk) Room(r *inspect.Root, always bool) (room int64, reflinks bool, err error) {
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(r.Handle().Fd()), &st); err != nil {
		return 0, false, fmt.Errorf("ask for free space: %w", err)
	}
	unit := int64(st.Bsize)
	reserve := dk.tree.Config().Reserve.Of(int64(st.Blocks) * unit)
	if room = int64(st.Bavail)*unit - reserve; st.Blocks == 0 || reserve == 0 && !always {
		room = math.MaxInt64
	}
	return room, st.Type == unix.BTRFS_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC && hasReflinks(r.Handle()), nil
}

// hasReflinks reports whether an XFS was made with reflink=1. That is the default only since xfsprogs 5.1.
func hasReflinks(dir *os.File) bool {
	const getGeometry, reflink = 0x8070587c, 1 << 20 // XFS_IOC_FSGEOMETRY_V4, XFS_FSOP_GEOM_FLAGS_REFLINK
	var geometry struct {
		_     [92]byte
		flags uint32
		_     [16]byte
	}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, dir.Fd(), getGeometry, uintptr(unsafe.Pointer(&geometry)))
	return errno == 0 && geometry.flags&reflink != 0
}

// Space returns what a file of a size takes on common file systems: whole blocks of 4 KiB. Counted by their
// bytes, a batch of small files would eat up the reserve.
func Space(size int64) int64 { return (min(size, math.MaxInt64-block) + block - 1) / block * block }

const block = 4096

// RoomNow returns the free bytes above the reserve, or 0 on an error.
func (dk *Disk) RoomNow(ctx context.Context) (room int64) {
	dk.With(ctx, func(r *inspect.Root) { room, _, _ = dk.Room(r, true) })
	return room
}

func (dk *Disk) NoRoom(size, room int64) error {
	kept := ""
	if k := dk.keptSize.Load(); k != nil && k.bytes >= 1<<20 {
		kept = fmt.Sprintf(". Kept states take %d MiB (clsync conflicts list); the largest goes by: clsync conflicts drop %s", k.bytes>>20, k.id)
	}
	return fmt.Errorf("%w: it has %d MiB, and %d MiB may be used of the file system before its reserve; free some, or lower reserve%s",
		signature.ErrReserve, size>>20, max(0, room)>>20, kept)
}

// RoomForCopy returns signature.ErrReserve unless files of that size can be cloned or copied.
func (dk *Disk) RoomForCopy(r *inspect.Root, size int64) error {
	room, reflinks, err := dk.Room(r, true)
	if room -= dk.arriving.Load(); err == nil && !reflinks && size > max(0, room) {
		return dk.NoRoom(size, room)
	}
	return err
}

// DataSizes has the bytes that count for some wanted contents: those that are no holes, say.
type DataSizes map[signature.Path]int64

// Of returns the size that counts for the content of a path.
func (d DataSizes) Of(p signature.Path, size int64) int64 {
	if data, ok := d[p]; ok {
		return data
	}
	return size
}

// Fits reports whether Allot would find room for a content of that size now.
func (dk *Disk) Fits(ctx context.Context, size int64) (fits bool) {
	dk.With(ctx, func(r *inspect.Root) {
		room, _, err := dk.Room(r, false)
		fits = err == nil && Space(size) <= room-dk.arriving.Load()
	})
	return fits
}

// Allot sets space aside for the wanted contents that fit, and returns the rest as failed. The caller
// calls done when the transfer has ended.
func (dk *Disk) Allot(ctx context.Context, items []replica.FetchItem, data DataSizes) (fit []replica.FetchItem, rest []replica.FetchedItem, done func()) {
	var room int64
	var reflinks bool
	var err error
	if !dk.With(ctx, func(r *inspect.Root) { room, reflinks, err = dk.Room(r, false) }) {
		err = ctx.Err()
	}
	return dk.allot(items, data, room, reflinks, err)
}

// AllotIn is Allot for a caller that has opened the root.
func (dk *Disk) AllotIn(r *inspect.Root, items []replica.FetchItem) (fit []replica.FetchItem, rest []replica.FetchedItem, done func()) {
	room, reflinks, err := dk.Room(r, false)
	return dk.allot(items, nil, room, reflinks, err)
}

// allot takes the results of Room.
func (dk *Disk) allot(items []replica.FetchItem, data DataSizes, room int64, reflinks bool, err error) (fit []replica.FetchItem, rest []replica.FetchedItem, done func()) {
	var taken int64
	fit = make([]replica.FetchItem, 0, len(items))
	for _, it := range items {
		if it.Local != "" && !it.Staged && reflinks { // it is cloned or fails, and is never sent
			fit = append(fit, it)
			continue
		}
		why, size := err, data.Of(it.Path, it.Size)
		// Contents that other fetches are receiving are not on the disk yet.
		if on := dk.arriving.Load() + taken; why == nil && Space(size) > room-on {
			if it.Staged && Space(size) <= room-taken {
				// What they have written already counts twice. An error would end a point that has room, so it is only asked for again.
				rest = append(rest, replica.FetchedItem{FetchItem: it, Outcome: replica.Failed})
				continue
			}
			why = dk.NoRoom(size, room-on)
		}
		if why != nil {
			rest = append(rest, replica.FetchedItem{FetchItem: it, Outcome: replica.Failed, Err: why})
			continue
		}
		taken += Space(size)
		fit = append(fit, it)
	}
	dk.arriving.Add(taken)
	return fit, rest, func() { dk.arriving.Add(-taken) }
}

// Arriving returns the bytes that were allotted and are not on the disk yet.
func (dk *Disk) Arriving() int64 { return dk.arriving.Load() }
