package scan

import "github.com/clsync/clsync/signature"

// Expect spares inspections from reading files that this daemon has just written and hashed, until done is called.
// hashOf returns zero for the stat of any other file. There is one such caller at a time.
func (sc *Scanner) Expect(hashOf func(signature.Stat) signature.Hash) (done func()) {
	sc.expected.Store(&hashOf)
	return func() { sc.expected.Store(nil) }
}

// expectedHash returns what Expect knows of a file, or nil.
func (sc *Scanner) expectedHash(m signature.Stat) linkHashes {
	if hashOf := sc.expected.Load(); hashOf != nil {
		if h := (*hashOf)(m); h != (signature.Hash{}) {
			return linkHashes{m.State(): h}
		}
	}
	return nil
}
