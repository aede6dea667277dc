package replica

import "github.com/clsync/clsync/signature"

// A unitMap maps paths to values, unit by unit. It may have all paths of a tree with hundreds of units, so
// work for one unit must not go through the others.
type unitMap[T any] struct {
	cfg   *Config
	units map[string]map[signature.Path]T // "" has the paths outside of units; no map is empty
	count int
}

func newUnitMap[T any](c *Core) *unitMap[T] {
	return &unitMap[T]{cfg: &c.cfg, units: map[string]map[signature.Path]T{}}
}

func (m *unitMap[T]) len() int { return m.count }

// in returns the paths of a unit. The caller must not change that map.
func (m *unitMap[T]) in(unit string) map[signature.Path]T { return m.units[unit] }

func (m *unitMap[T]) keyOf(p signature.Path) string {
	if unit, ok := m.cfg.Unit(p); ok {
		return unit
	}
	return ""
}

func (m *unitMap[T]) get(p signature.Path) (v T, ok bool) {
	if m.count > 0 {
		v, ok = m.units[m.keyOf(p)][p]
	}
	return v, ok
}

func (m *unitMap[T]) has(p signature.Path) bool {
	_, ok := m.get(p)
	return ok
}

func (m *unitMap[T]) put(p signature.Path, v T) {
	key := m.keyOf(p)
	paths := m.units[key]
	if paths == nil {
		paths = map[signature.Path]T{}
		m.units[key] = paths
	}
	was := len(paths)
	paths[p] = v
	m.count += len(paths) - was
}

func (m *unitMap[T]) drop(p signature.Path) {
	if m.count == 0 {
		return
	}
	key := m.keyOf(p)
	paths := m.units[key]
	was := len(paths)
	delete(paths, p)
	if m.count -= was - len(paths); len(paths) == 0 {
		delete(m.units, key)
	}
}

// paths yields all paths, in no order.
func (m *unitMap[T]) paths(yield func(signature.Path) bool) {
	for _, paths := range m.units {
		for p := range paths {
			if !yield(p) {
				return
			}
		}
	}
}
