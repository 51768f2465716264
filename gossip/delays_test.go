package gossip

import (
	"fmt"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// watchWhole fails if a node counts another as dead within some seconds. It returns the packets that a node sent in a second.
func (s *sim) watchWhole(seconds int) float64 {
	s.t.Helper()
	sent := func() (packets uint64) {
		for _, n := range s.nodes {
			packets += n.host.Traffic().Packets
		}
		return packets
	}
	before, missing := sent(), 0
	for range 10 * seconds {
		time.Sleep(100 * time.Millisecond)
		if !all(s.nodes, func(n *simNode) bool { return n.table.countLive() == len(s.nodes)-1 }) {
			missing++
		}
	}
	if missing > 0 {
		s.t.Errorf("a member was missing in %d of %d checks", missing, 10*seconds)
	}
	return float64(sent()-before) / float64(seconds*len(s.nodes))
}

func TestSimSlowNetworkCausesNoDeathsAndNoStorm(t *testing.T) {
	skipShort(t)
	for _, c := range []struct {
		size    int
		latency time.Duration
		growth  float64 // of the packets; in a small mesh memberlist asks three others after each late answer
	}{{5, time.Second, 7}, {40, 300 * time.Millisecond, 3}, {40, time.Second, 3}} {
		for seed := range *seeds {
			t.Run(fmt.Sprintf("%d nodes, %v, seed %d", c.size, c.latency, seed), func(t *testing.T) {
				simulate(t, seed, func(s *sim) {
					s.startMesh(c.size)
					time.Sleep(8 * time.Second) // until the links made while the mesh grew are closed
					rest := s.watchWhole(2)
					s.net.SetLatency(c.latency)
					slow := s.watchWhole(25)
					if slow > c.growth*rest {
						t.Errorf("a node sent %.0f packets a second, and %.0f at rest", slow, rest)
					}
					s.nodes[4].host.PowerOff()
					others := without(s.nodes, s.nodes[4])
					began := time.Now()
					agreed := func(n *simNode) bool { return n.table.countLive() == len(others)-1 && !n.Alive(s.nodes[4].cfg.ID) }
					if !testkit.Poll(time.Minute, time.Second, func() bool { return all(others, agreed) }) {
						s.t.Fatal("a death was not found")
					}
					t.Logf("%.0f packets a second, %.0f at rest; a death took %v", slow, rest, time.Since(began))
					s.net.SetLatency(simnet.DefaultLatency)
					rested := func(n *simNode) bool { return agreed(n) && !n.delays.slow() }
					if !testkit.Poll(time.Minute, time.Second, func() bool { return all(others, rested) }) {
						s.t.Error("the mesh did not return to its usual pace")
					}
				})
			})
		}
	}
}
