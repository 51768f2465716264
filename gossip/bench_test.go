package gossip

import (
	"fmt"
	"testing"
)

// BenchmarkBroadcast measures the sender's cost of one change, with links to 29 members that do not read.
func BenchmarkBroadcast(b *testing.B) {
	for _, size := range []int{100, 10_000} {
		b.Run(fmt.Sprintf("%d bytes", size), func(b *testing.B) {
			m := New(Config{ID: "id", Name: "n"})
			for i := range 29 {
				l := m.newLink(nil, nil, meta{id: fmt.Sprint(i), instance: uint64(i)}, true)
				m.links.add(l, "id")
			}
			chunk := padding[:size]
			b.ReportAllocs()
			for b.Loop() {
				m.Broadcast(chunk)
				for _, l := range m.links.list() {
					<-l.small
				}
			}
		})
	}
}

func TestBroadcastAllocationsDoNotGrowWithMembers(t *testing.T) {
	count := func(members int) float64 {
		m := New(Config{ID: "id", Name: "n"})
		for i := range members {
			m.links.add(m.newLink(nil, nil, meta{id: fmt.Sprint(i)}, true), "id")
		}
		chunk := padding[:200]
		return testing.AllocsPerRun(100, func() {
			m.Broadcast(chunk)
			for _, l := range m.links.list() {
				<-l.small
			}
		})
	}
	few, many := count(1), count(29)
	if many > few || many > 12 {
		t.Errorf("%v allocations for one member, %v for 29", few, many)
	}
}
