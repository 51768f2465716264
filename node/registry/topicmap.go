package registry

import (
	"iter"

	"github.com/benbjohnson/immutable"
)

// topicMap is a map by topic, sorted, that never changes: a change makes a new one, which shares the rest with the old one.
type topicMap[V any] struct {
	m *immutable.SortedMap[string, V]
}

func newTopicMap[V any](content map[string]V) topicMap[V] {
	b := immutable.NewSortedMapBuilder[string, V](nil)
	for topic, v := range content {
		b.Set(topic, v)
	}
	return topicMap[V]{b.Map()}
}

func (t topicMap[V]) get(topic string) V {
	v, _ := t.m.Get(topic)
	return v
}

func (t topicMap[V]) len() int { return t.m.Len() }

func (t *topicMap[V]) set(topic string, v V) { t.m = t.m.Set(topic, v) }
func (t *topicMap[V]) remove(topic string)   { t.m = t.m.Delete(topic) }

func (t topicMap[V]) all() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for i := t.m.Iterator(); !i.Done(); {
			if topic, v, _ := i.Next(); !yield(topic, v) {
				return
			}
		}
	}
}
