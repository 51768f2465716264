package gossip

import (
	"fmt"
	"testing"
	"time"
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

func TestLargeMeshDropsRepeatedPushesUnopened(t *testing.T) {
	m := New(Config{ID: "id", Name: "n"})
	const packedPush = framePush | frameCompressed
	if m.dropsRepeat(packedPush, []byte("a")) || m.dropsRepeat(packedPush, []byte("a")) {
		t.Error("a small mesh has dropped a push")
	}
	for i := range fullMesh + 1 {
		m.table.markListed(meta{id: fmt.Sprint(i), instance: 1}, unknownAddr)
	}
	if m.dropsRepeat(packedPush, []byte("b")) || !m.dropsRepeat(packedPush, []byte("b")) || m.dropsRepeat(frameRequest, []byte("b")) {
		t.Error("want only the second push dropped")
	}
}

func TestMemberIsOneOfMembers(t *testing.T) {
	m := New(Config{ID: "id", Name: "n"})
	m.table.markListed(meta{id: "met", instance: 1}, unknownAddr)
	m.Expect("heard of", time.Now())
	for _, want := range m.Members() {
		if got, found := m.Member(want.ID); !found || got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	for _, id := range []string{"heard of", "stranger"} {
		if got, found := m.Member(id); found {
			t.Errorf("got %+v, which Members leaves out", got)
		}
	}
}
