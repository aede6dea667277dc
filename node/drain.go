package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/clsync/clsync/node/control"
	"github.com/clsync/clsync/node/shell"
	"github.com/clsync/clsync/node/unit"
	"github.com/clsync/clsync/signature"
	"github.com/clsync/clsync/transfer/message"
)

// A drained node claims no unit and takes none over, even after a reboot. It still replicates and
// votes. The command "clsync drain" moves the units away, and back, one by one.
type draining struct {
	mu sync.Mutex // locked while the file is changed
	on atomic.Bool
}

// Drained reports whether this node takes no units.
func (n *Node) Drained() bool { return n.drain.on.Load() }

func (n *Node) drainPath() string { return n.stateDir("drain.json") }

// readDrain loads the drain state. The unit names in it are escaped.
func (n *Node) readDrain() (d control.Drain) {
	if err := shell.ReadJSON(n.drainPath(), &d); err != nil {
		n.log.Warn("not known whether this node was drained; it takes units", "path", n.drainPath(), "err", err)
	}
	n.drain.on.Store(d.On)
	return d
}

func (n *Node) changeDrain(change func(*control.Drain)) (control.Drain, error) {
	n.drain.mu.Lock()
	defer n.drain.mu.Unlock()
	d := n.readDrain()
	change(&d)
	if err := shell.WriteJSON(n.drainPath(), d); err != nil {
		return d, fmt.Errorf("note the drain: %w", err)
	}
	n.drain.on.Store(d.On)
	return d, nil
}

// Drain has this node take no more units, or take them again.
func (n *Node) Drain(ctx context.Context, on bool) (control.Drain, error) {
	d, err := n.changeDrain(func(d *control.Drain) { d.On = on })
	if err != nil || !on {
		return d, err
	}
	units, err := n.Units(ctx, "", "")
	if err != nil {
		return d, err
	}
	for _, c := range n.Config().Trees {
		if t := n.tree(c.Name); !c.Units.None() && (t == nil || !t.Opened.Load()) {
			return d, fmt.Errorf("%w: tree %s does not run, so what runs in its units is not known; see: clsync status. Then drain again, or give up: clsync drain --undo", control.ErrRefused, c.Name)
		}
	}
	return n.changeDrain(func(d *control.Drain) {
		for _, u := range units {
			if is := (control.UnitName{Tree: u.Tree, Unit: control.Escape(u.Unit)}); u.Here == "runs" && !slices.Contains(d.Units, is) {
				d.Units = append(d.Units, is)
			}
		}
	})
}

// RecallUnit has a unit handed over to this node from wherever it runs. It returns the name of
// that node; empty: it runs on no other.
func (n *Node) RecallUnit(ctx context.Context, tree, name string) (from string, err error) {
	var id signature.NodeID
	t, err := n.treeOfUnit(ctx, tree, unit.Name(name))
	if err == nil {
		id, err = t.Units.Runner(ctx, unit.Name(name))
	}
	if err != nil && !errors.Is(err, control.ErrNotFound) {
		return "", err
	}
	if !id.IsZero() {
		from = n.KnownName(id)
		if _, err := t.Request(ctx, id, message.Ask{Verb: message.HandBack, Unit: name, Timeout: message.MaxTimeout}); err != nil {
			return "", shell.Refused(fmt.Errorf("%w. On %s: clsync units handover %s %s", err, from, signature.ShellWord(name), n.name))
		}
	}
	_, err = n.changeDrain(func(d *control.Drain) {
		d.Units = slices.DeleteFunc(d.Units, func(u control.UnitName) bool { return u == control.UnitName{Tree: tree, Unit: control.Escape(name)} })
	})
	return from, err
}
