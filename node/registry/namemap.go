package registry

import (
	"iter"

	"github.com/benbjohnson/immutable"
)

// nameMap is a sorted map whose copies never change: a change makes a new tree, which shares the rest with the old one.
// The zero value is empty.
type nameMap[V any] struct{ tree tree }

func newNameMap[V any](content map[string]V) nameMap[V] {
	return nameMap[V]{newTree(func(add func(string, any)) {
		for name, v := range content {
			add(name, v)
		}
	})}
}

func (m nameMap[V]) get(name string) V {
	v, _ := m.tree.get(name).(V)
	return v
}

func (m nameMap[V]) len() int              { return m.tree.len() }
func (m *nameMap[V]) set(name string, v V) { m.tree = m.tree.with(name, v) }
func (m *nameMap[V]) remove(name string)   { m.tree = m.tree.without(name) }

func (m nameMap[V]) all() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		m.tree.each(func(name string, v any) bool { return yield(name, v.(V)) })
	}
}

// tree hides the library's generic map from other packages. Go compiles a generic type again in every package that can
// reach it, even through a private field or an inlined function, and this one has hundreds of methods.
type tree struct {
	root any // nil, or a *sortedMap
}

type sortedMap = immutable.SortedMap[string, any]

var emptyMap = immutable.NewSortedMap[string, any](nil)

//go:noinline
func newTree(fill func(add func(string, any))) tree {
	b := immutable.NewSortedMapBuilder[string, any](nil)
	fill(b.Set)
	return tree{b.Map()}
}

//go:noinline
func (t tree) sorted() *sortedMap {
	if t.root == nil {
		return emptyMap
	}
	return t.root.(*sortedMap)
}

//go:noinline
func (t tree) get(name string) any {
	v, _ := t.sorted().Get(name)
	return v
}

//go:noinline
func (t tree) len() int { return t.sorted().Len() }

//go:noinline
func (t tree) with(name string, v any) tree { return tree{t.sorted().Set(name, v)} }

//go:noinline
func (t tree) without(name string) tree { return tree{t.sorted().Delete(name)} }

//go:noinline
func (t tree) each(yield func(string, any) bool) {
	for i := t.sorted().Iterator(); !i.Done(); {
		if name, v, _ := i.Next(); !yield(name, v) {
			return
		}
	}
}
