package gossip

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

func TestLargeMeshDropsRepeatedPushesUnopened(t *testing.T) {
	m := New(Config{ID: "id", Name: "n"})
	const packedPush = framePush | frameCompressed
	m.dropsRepeat(packedPush, []byte("a"))
	if m.dropsRepeat(packedPush, []byte("a")) {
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

func TestManyDeathsAreNotRevisitedAtEachChange(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		s.startMesh(2) // so that the node is not isolated
		n := s.nodes[0]
		const dead = 5 * manyDials
		for i := range dead {
			m := meta{id: fmt.Sprint("dead", i), name: fmt.Sprint("dead", i), instance: 1, link: netip.AddrPortFrom(netip.IPv4Unspecified(), 1)}
			n.table.markListed(m, netip.MustParseAddrPort("198.18.0.1:1")) // only the simulated network sees it
			n.table.markSilent(m.id, m.instance)
		}
		time.Sleep(n.profile.beat)
		synctest.Wait()
		if waiting := len(n.table.toDial(fullMesh)); waiting < dead {
			t.Fatalf("%d members wait for a link, want %d", waiting, dead)
		}
		if allocations := testing.AllocsPerRun(20, func() {
			sleep.Signal(n.wakeLinker)
			synctest.Wait()
		}); allocations > 2 {
			t.Errorf("a change takes %v allocations beside %d dead members", allocations, dead)
		}
	})
}
