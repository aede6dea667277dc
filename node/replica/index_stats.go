package replica

import "github.com/clsync/clsync/signature"

// Most folders that a scan reads have not changed. Decoding their records would take as long as reading the folder, so the
// core keeps a sum of the stats in each. If a scan's entries have the same sum, no record is read.

// statSums has those sums, by folder. It is zero for a folder with nothing on the disk.
type statSums struct {
	seed     uint64
	byFolder map[signature.Path]uint64
}

// write puts a record into the index. A Core calls Index.Put nowhere else, since the sums must follow each change.
func (c *Core) write(r signature.Record) {
	old := c.get(r.Path)
	c.stats.changed(&old, &r)
	c.ix.Put(r)
}

func (s *statSums) changed(old, r *signature.Record) {
	diff := s.ofRecord(r) - s.ofRecord(old)
	if diff == 0 {
		return
	}
	folder, _ := r.Path.Parent()
	if sum := s.byFolder[folder] + diff; sum != 0 {
		s.byFolder[folder] = sum
	} else {
		delete(s.byFolder, folder)
	}
}

// matches reports whether the stats in the index prove all entries of a folder unchanged, and none missing.
func (s *statSums) matches(ev Scanned) bool {
	var sum uint64
	for _, e := range ev.Entries {
		sum += s.of(e.Path, e.Stat)
	}
	return sum == s.byFolder[ev.Folder]
}

func (s *statSums) ofRecord(r *signature.Record) uint64 {
	switch {
	case !r.OnDisk.Exists() || r.Empty():
		return 0
	case !provesByStat(r):
		return mix(s.of(r.Path, r.Stat), 1) // no entry has that
	}
	return s.of(r.Path, r.Stat)
}

// provesByStat reports whether a path is unchanged as long as it has the stat of its record.
func provesByStat(r *signature.Record) bool {
	return r.Applied.Form != signature.Nothing && r.Stat.Settled()
}

// of hashes a name with what Stat.Same compares.
func (s *statSums) of(p signature.Path, m signature.Stat) uint64 {
	h := s.seed
	for _, n := range [...]uint64{uint64(m.CTime), uint64(m.MTime), m.Ino, m.Dev, uint64(m.Size), uint64(m.Mode)} {
		h = mix(h, n)
	}
	var word uint64
	for i, name := 0, p.Base(); i < len(name); i++ {
		if word = word<<8 | uint64(name[i]); i%8 == 7 {
			h, word = mix(h, word), 0
		}
	}
	return mix(h, word)
}

// mix is a step of SplitMix64. hash/maphash would draw a random seed.
func mix(h, n uint64) uint64 {
	h = (h ^ n) + 0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}
