package homes

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

func TestPlacerCountsElectionsThatAreUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, nodes := placer{recent: map[string]placement{}}, make(peers.Members, 3)
		nodes[0].ID, nodes[1].ID, nodes[2].ID = "a", "b", "c"
		owners, added := map[string]string{"x": "a", "y": "a"}, map[string]int{}
		for i := range 10 {
			node, _ := p.choose(fmt.Sprint("t", i), nodes, owners)
			added[node.ID]++
		}
		if added["a"] != 2 || added["b"] != 4 || added["c"] != 4 {
			t.Errorf("the nodes got %v further homes", added)
		}
		time.Sleep(placePatience + time.Millisecond)
		if node, found := p.choose("t0", nodes, owners); found {
			t.Errorf("the topic still waits for node %s", node.ID)
		}
	})
}
