package gossip

import (
	"errors"
	"path/filepath"
	"testing"
	"time"
)

// addOld starts a node that names an earlier version of the protocol.
func (s *sim) addOld(protocol uint8) *simNode {
	s.protocol = protocol
	n := s.start("old", "10.0.1.1", nil)
	s.protocol = 0
	time.Sleep(time.Second)
	return n
}

func TestSimOutdatedNodeIsRefusedUntilItsUpgrade(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		old := s.addOld(OldestProtocol - 1)
		old.publish()
		a := s.add("a")
		a.publish()
		time.Sleep(time.Minute)
		if m := a.Members()[1]; !m.Outdated || m.Linked || m.Status != Alive {
			t.Errorf("got %+v, want a live member that is outdated", m)
		}
		if a.state.count(old.cfg.ID)+old.state.count(a.cfg.ID) != 0 {
			t.Error("they have exchanged state")
		}
		if _, err := a.Call(s.t.Context(), old.cfg.ID, kindHash, nil); !errors.Is(err, ErrOutdated) {
			t.Errorf("a call to it got %v", err)
		}
		if _, err := old.DialStream(s.t.Context(), a.cfg.ID, purposeLastWord); !errors.Is(err, errRefused{refusedVersion}) {
			t.Errorf("its stream got %v", err)
		}
		s.crash(old)
		s.waitConverged(10*time.Second, a, s.start("old", "10.0.1.2", nil))
		if a.Members()[1].Outdated {
			t.Error("it is outdated after its upgrade")
		}
	})
}

func TestSimLowestProtocolIncludesMembersThatAreDown(t *testing.T) {
	const next = OldestProtocol + 1
	for _, want := range []int{OldestProtocol, next} {
		simulate(t, 1, func(s *sim) {
			file := filepath.Join(s.t.TempDir(), "members")
			withFile := func(c *Config) { c.MembersFile = file }
			other := s.addOld(OldestProtocol)
			s.protocol = next
			a := s.start("a", "10.0.2.1", withFile)
			s.waitConverged(10*time.Second, a, other)
			if want == next { // an upgrade
				s.crash(other)
				other = s.start("old", "10.0.1.2", nil)
			}
			time.Sleep(time.Minute)
			up := a.LowestProtocol()
			s.crash(other)
			a.stop()
			time.Sleep(10 * time.Second)
			a = s.start("a", "10.0.2.1", withFile)
			time.Sleep(time.Second)
			if down := a.LowestProtocol(); up != want || down != want {
				t.Errorf("got %d, and %d after a restart without the other; want %d", up, down, want)
			}
		})
	}
}

func TestSimOlderNodeTakesTheAddressOfARival(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		rival := s.start("a", "10.0.1.1", nil)
		time.Sleep(5 * time.Second)
		waiting := s.start("a", "10.0.2.1", func(c *Config) { c.ID = "another" })
		time.Sleep(time.Millisecond)
		s.within(10*time.Second, "standing by", func() bool { return !waiting.Stats().Serving })
		s.crash(rival)
		s.waitConverged(time.Minute, waiting, s.addOld(OldestProtocol))
	})
}
