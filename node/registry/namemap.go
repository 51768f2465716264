package registry

import (
	"iter"

	"github.com/benbjohnson/immutable"
)

// nameMap is a sorted map whose copies never change: a change makes a new tree, which shares the rest with the old one.
// The zero value is empty.
type nameMap[V any] struct {
	m *immutable.SortedMap[string, V]
}

func newNameMap[V any](content map[string]V) nameMap[V] {
	b := immutable.NewSortedMapBuilder[string, V](nil)
	for name, v := range content {
		b.Set(name, v)
	}
	return nameMap[V]{b.Map()}
}

func (t nameMap[V]) get(name string) (v V) {
	if t.m != nil {
		v, _ = t.m.Get(name)
	}
	return v
}

func (t nameMap[V]) len() int {
	if t.m == nil {
		return 0
	}
	return t.m.Len()
}

func (t *nameMap[V]) set(name string, v V) {
	if t.m == nil {
		t.m = immutable.NewSortedMap[string, V](nil)
	}
	t.m = t.m.Set(name, v)
}

func (t *nameMap[V]) remove(name string) {
	if t.m != nil {
		t.m = t.m.Delete(name)
	}
}

func (t nameMap[V]) all() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		if t.m == nil {
			return
		}
		for i := t.m.Iterator(); !i.Done(); {
			if name, v, _ := i.Next(); !yield(name, v) {
				return
			}
		}
	}
}
