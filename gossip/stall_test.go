package gossip

import (
	"fmt"
	"testing"
	"time"
)

// A node that stalls repeatedly reports all the others dead each time. No member may believe it, although in a large mesh most members
// know each other only through memberlist.
func TestSimStalledNodeCausesNoFalseDeaths(t *testing.T) {
	skipShort(t)
	const size, rounds = 24, 5 // -seeds adds more rounds
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			simulate(t, 40+seed, func(s *sim) {
				s.fewLinks = true
				s.startMesh(size)
				time.Sleep(8 * time.Second) // until the links made while the mesh grew are closed
				s.net.SetLoss(50)
				busy := s.nodes[1]
				others := without(s.nodes, busy)
				missing := 0
				for range rounds {
					busy.host.Freeze()
					for i := range 200 {
						if i == 100 {
							busy.host.Thaw()
						}
						time.Sleep(50 * time.Millisecond)
						if !all(others, func(n *simNode) bool { return all(others, func(o *simNode) bool { return n.Alive(o.cfg.ID) }) }) {
							missing++
						}
					}
				}
				if missing > 0 {
					t.Errorf("a member was missing in %d of %d checks", missing, 200*rounds)
				}
			})
		})
	}
}
