package index

import (
	"errors"
	"fmt"
	"iter"
	"runtime/debug"
	"sync/atomic"

	"github.com/google/btree"
	"go.etcd.io/bbolt"

	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/signature/fail"
)

// ErrDamaged is the error of a Store that read something it never wrote. If the damage is
// in the file, the next Open sets the file aside.
var ErrDamaged = errors.New("damaged index")

// A pair is a key with its sealed (checksummed) value. A nil value means that the key was deleted.
type pair struct {
	key    string
	sealed []byte
}

func (p pair) before(q pair) bool { return p.key < q.key }

// layers are ordered buckets: the file's, and over them what was put since the last
// commit. One read transaction is opened by the first read after a commit and ends
// with the next.
type layers struct {
	db    *bbolt.DB
	tx    *bbolt.Tx
	in    [buckets]*bbolt.Bucket // of tx, as far as they were opened
	find  [buckets]*bbolt.Cursor // of in, for get: Bucket.Get would make one for each key
	over  [buckets]*btree.BTreeG[pair]
	age   uint64     // counts the transactions, so that a cursor sees that its own is over
	log   *commitLog // nil unless the file is being compacted
	err   error
	dense bool // fill all pages well, since the keys come in order
	// torn: something panicked inside bbolt, whose locks cannot be trusted any more.
	torn bool

	operations atomic.Uint64
}

// Operations grows while the file is read or written. Any goroutine may call it.
func (l *layers) Operations() uint64 { return l.operations.Load() }

// noFreeList spares each new tree a list of its own.
var noFreeList = btree.NewFreeListG[pair](0)

func newLayers(db *bbolt.DB) *layers {
	l := &layers{db: db}
	l.clear()
	return l
}

func (l *layers) clear() {
	for b := range l.over {
		if l.over[b] == nil || l.over[b].Len() > 0 {
			l.over[b] = btree.NewWithFreeListG(32, pair.before, noFreeList)
		}
	}
}

// pending counts what waits for a commit.
func (l *layers) pending() (n int) {
	for _, o := range l.over {
		n += o.Len()
	}
	return n
}

func (l *layers) fail(err error) {
	if l.err == nil {
		l.err = err
	}
}

func (l *layers) damaged(b bucket, key, what string) {
	l.fail(fmt.Errorf("%w: %s %s: %s", ErrDamaged, bucketNames[b], signature.Quote(key), what))
}

// guard runs what touches bbolt's mapped pages. A damaged or shortened file makes
// bbolt panic or the kernel send SIGBUS; both become an error here, as long as
// nothing but bbolt and copying is done inside.
func guard(f func() error) (torn bool, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			torn, err = true, fmt.Errorf("%w: %v", ErrDamaged, p)
		}
	}()
	return false, f()
}

// Guarded does the same for another file of bbolt.
func Guarded(f func() error) error {
	_, err := guard(f)
	return err
}

// read calls f with a bucket of the file.
func (l *layers) read(b bucket, f func(*bbolt.Bucket) error) bool {
	if l.err != nil {
		return false
	}
	l.operations.Add(1)
	torn, err := guard(func() error {
		if l.tx == nil {
			tx, err := l.db.Begin(false)
			if err != nil {
				return fmt.Errorf("begin read: %w", err)
			}
			l.tx = tx
			clear(l.in[:])
		}
		if l.in[b] == nil {
			l.in[b] = l.tx.Bucket([]byte(bucketNames[b]))
			l.find[b] = l.in[b].Cursor()
		}
		return f(l.in[b])
	})
	l.torn = l.torn || torn
	if err != nil {
		l.fail(fmt.Errorf("read index: %w", err))
	}
	return err == nil
}

// release ends the read transaction: bbolt reuses no page while it is open, and
// cannot grow its mapping.
func (l *layers) release() {
	if l.tx == nil {
		return
	}
	torn, err := guard(l.tx.Rollback)
	l.tx, l.torn = nil, l.torn || torn
	l.age++
	if err != nil {
		l.fail(fmt.Errorf("end read: %w", err))
	}
}

// get returns the sealed value of key, checked.
func (l *layers) get(b bucket, key string) (sealed []byte, ok bool) {
	if l.err != nil {
		return nil, false
	}
	if p, ok := l.over[b].Get(pair{key: key}); ok {
		return p.sealed, p.sealed != nil
	}
	if !l.read(b, func(*bbolt.Bucket) error {
		k, v := l.find[b].Seek(bytesOf(key))
		if string(k) != key {
			return nil
		}
		if len(v) > maxValue {
			return fmt.Errorf("%w: %d bytes", ErrDamaged, len(v))
		}
		if ok = v != nil; ok {
			sealed = append(make([]byte, 0, len(v)), v...)
		}
		return nil
	}) || !ok {
		return nil, false
	}
	if _, right := unseal(bytesOf(key), sealed); !right {
		l.damaged(b, key, "checksum")
		return nil, false
	}
	return sealed, true
}

func (l *layers) put(b bucket, key string, sealed []byte) {
	l.over[b].ReplaceOrInsert(pair{key, sealed})
}

func (l *layers) drop(b bucket, key string) { l.over[b].ReplaceOrInsert(pair{key: key}) }

// commit writes everything in one transaction, in order. On an error all of it still waits.
func (l *layers) commit() error {
	err := l.update(func(tx *bbolt.Tx) error {
		for b, over := range l.over {
			if err := l.write(tx, bucket(b), over.Len(), func(yield func(pair) bool) { over.Ascend(yield) }); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if l.log != nil {
		l.log.add(l)
	}
	l.clear()
	return nil
}

// update changes the file in one transaction.
func (l *layers) update(change func(*bbolt.Tx) error) error {
	if l.err != nil {
		return l.err
	}
	l.release()
	if l.err != nil {
		return l.err
	}
	fail.Point(fail.IndexCommit)
	var id int // of this transaction, once it has begun
	torn, err := guard(func() error {
		return l.transact(func(tx *bbolt.Tx) error {
			id = tx.ID()
			return change(tx)
		})
	})
	if err == nil {
		fail.Point(fail.IndexCommitted)
		l.age++
		return nil
	}
	err = fmt.Errorf("commit index: %w", err)
	switch {
	case torn:
		l.torn = true
		l.fail(err)
	case l.version() == id:
		// The new state is in the page cache but could not be synced. The state on disk is
		// unknown, and a second sync would falsely report success.
		l.fail(err)
	}
	return err
}

// transact is bbolt's Update, except that after a panic it does not read the damaged file again.
func (l *layers) transact(change func(*bbolt.Tx) error) error {
	tx, err := l.db.Begin(true)
	if err != nil {
		return err
	}
	defer tx.Rollback() // its only error is that Commit has ended the transaction already
	if err := change(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// bulk is the number of entries from which a transaction fills its pages well.
const bulk = 1000

// write puts n entries into a bucket, or deletes them.
func (l *layers) write(tx *bbolt.Tx, b bucket, n int, entries iter.Seq[pair]) (err error) {
	if n == 0 {
		return nil
	}
	to := tx.Bucket([]byte(bucketNames[b]))
	if n >= bulk || l.dense {
		to.FillPercent = 0.9
	}
	for p := range entries {
		l.operations.Add(1)
		if p.sealed == nil {
			err = to.Delete(bytesOf(p.key))
		} else {
			err = to.Put(bytesOf(p.key), p.sealed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// version returns the ID of the file's latest transaction.
func (l *layers) version() (id int) {
	if l.torn {
		return 0
	}
	torn, err := guard(func() error {
		return l.db.View(func(tx *bbolt.Tx) error {
			id = tx.ID()
			return nil
		})
	})
	l.torn = l.torn || torn
	if err != nil {
		l.fail(fmt.Errorf("read index: %w", err))
	}
	return id
}
