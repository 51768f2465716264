package gossip

import (
	"fmt"
	"testing"
	"time"
)

func TestSyncBringsALargeStateToANewNode(t *testing.T) {
	skipShort(t)
	simulate(t, 1, func(s *sim) {
		s.startMesh(3)
		for i := range 40 {
			for _, n := range s.nodes {
				n.state.pad = 1<<20 - 100
				n.state.bump(fmt.Sprintf("owner-%d", i))
			}
		}
		s.waitEqual(time.Minute, s.nodes...)
		fresh := s.add("fresh")
		t.Logf("40 MiB after %v", s.waitEqual(10*time.Second, s.nodes...))
		if got := fresh.Stats().Merges; got > 45 {
			t.Errorf("40 chunks were merged %d times", got)
		}
	})
}

func TestSyncRepairsWhatWasNeverBroadcast(t *testing.T) {
	simulate(t, 2, func(s *sim) {
		s.startMesh(8)
		for i, n := range s.nodes {
			n.state.bump(fmt.Sprintf("owner-%d", i))
		}
		took := s.waitEqual(10*time.Second, s.nodes...)
		t.Logf("eight silent changes were everywhere after %v", took)
		if took > 5*time.Second {
			t.Errorf("took %v, want at most 5s", took)
		}
		time.Sleep(3 * time.Second)
		for _, n := range s.nodes {
			if !n.Stats().InSync {
				t.Errorf("%s does not report InSync", n.name)
			}
		}
	})
}

func TestSyncFollowsHints(t *testing.T) {
	simulate(t, 3, func(s *sim) {
		s.startMesh(5)
		for i := range 10 {
			owner := fmt.Sprintf("owner-%d", i)
			s.nodes[0].state.bump(owner)
			s.nodes[0].Broadcast(s.nodes[0].state.hint(owner, 1))
		}
		took := s.waitEqual(10*time.Second, s.nodes...)
		if took > 200*time.Millisecond {
			t.Errorf("took %v", took)
		}
		for _, n := range s.nodes[1:] {
			if p := n.Stats().Pulls; p > 3 {
				t.Errorf("%s pulled %d times for one burst", n.name, p)
			}
		}
	})
}

type hugeDigest struct{ State }

func (hugeDigest) Digest() []byte { return make([]byte, maxBody) }

func TestCatchUpFailsIfTheDigestIsTooLarge(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		a := s.start("a", "10.0.1.1", func(c *Config) { c.State = hugeDigest{c.State} })
		a.state.bump("owner")
		b := s.add("b")
		s.waitConverged(time.Minute, a, b)
		time.Sleep(3 * time.Second) // until both ends keep the same link
		if err := b.CatchUp(s.t.Context(), a.cfg.ID); err == nil || b.Stats().InSync {
			t.Errorf("got %v and InSync %t for a state that it lacks", err, b.Stats().InSync)
		}
	})
}

// A chunk that is too large to be pushed comes by anti-entropy; a malformed one is counted.
func TestBroadcastOfLargeAndOfBadChunks(t *testing.T) {
	simulate(t, 4, func(s *sim) {
		s.startMesh(3)
		s.nodes[0].state.pad = 500 << 10
		s.nodes[0].publish()
		if took := s.waitEqual(10*time.Second, s.nodes...); took > 2*time.Second {
			t.Errorf("took %v", took)
		}
		s.nodes[0].Broadcast([]byte("nonsense"))
		time.Sleep(2 * time.Second)
		if s.nodes[1].Stats().BadChunks == 0 || s.nodes[0].Stats().DroppedPushes == 0 {
			t.Error("BadChunks or DroppedPushes is 0")
		}
		s.waitConverged(time.Second, s.nodes...)
	})
}

// A peer that does not read delays no other member, and gets everything when it reads again.
func TestSlowPeerDoesNotDelayOthers(t *testing.T) {
	simulate(t, 5, func(s *sim) {
		s.startMesh(4)
		s.nodes[0].state.pad = maxPush - 100
		s.nodes[3].host.Freeze()
		for range 500 {
			start := time.Now()
			s.nodes[0].publish()
			if time.Since(start) > 0 {
				t.Fatal("broadcast blocked")
			}
			time.Sleep(2 * time.Millisecond)
		}
		if took := s.waitEqual(5*time.Second, s.nodes[:3]...); took > 100*time.Millisecond {
			t.Errorf("the others had it after %v", took)
		}
		if s.nodes[0].Stats().DroppedPushes == 0 {
			t.Error("nothing was dropped")
		}
		s.nodes[3].host.Thaw()
		s.waitEqual(10*time.Second, s.nodes...)
	})
}

func TestIdleMeshIsQuiet(t *testing.T) {
	skipShort(t)
	simulate(t, 7, func(s *sim) {
		s.startMesh(10)
		time.Sleep(10 * time.Second)
		before := s.nodes[0].host.Traffic()
		const span = 100
		time.Sleep(span * time.Second)
		after := s.nodes[0].host.Traffic()
		packets, streams := (after.PacketBytes-before.PacketBytes)/span, (after.StreamBytes-before.StreamBytes)/span
		t.Logf("a second of ten idle nodes costs each %d bytes of packets and %d bytes of streams", packets, streams)
		if packets > 1000 || streams > 3000 {
			t.Errorf("got %d and %d bytes a second, want at most 1000 and 3000", packets, streams)
		}
	})
}
