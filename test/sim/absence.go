package sim

import "github.com/clsync/clsync/signature"

// An absence has what users wrote into a unit that its daemon had not recorded when it started, after others may have lost it.
type absence struct {
	contents map[signature.Path]signature.Hash
	known    signature.VersionVector
}

func (n *tenant) noteAbsence(absent bool) {
	n.absence = absence{}
	if !absent || n.s.leases.is {
		return
	}
	n.absence = absence{map[signature.Path]signature.Hash{}, n.core.Known().Clone()}
	for p, content := range n.unitContents() {
		if r, _ := n.ix.Get(p); n.disk.names[p].kind == signature.File && r.OnDisk.Hash != hashOf(content) {
			n.absence.contents[p] = hashOf(content)
		}
	}
}

// hasMade reports whether v is the first version of such a content.
func (a absence) hasMade(p signature.Path, v signature.Version) bool {
	h, ok := a.contents[p]
	delete(a.contents, p)
	return ok && v.Sig.Type == signature.File && v.Sig.Hash == h
}

// shows reports whether the unit has a file of that version in the end.
func (u *simUnit) shows(d signature.Dot) (is bool) {
	u.tenants[0].ix.Ascend("", func(r signature.Record) bool {
		is = r.Applied.Version.Dot == d && r.OnDisk.Type == signature.File
		return !is
	})
	return is
}
