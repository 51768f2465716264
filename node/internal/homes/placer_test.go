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
		first, _ := p.choose("t0", nodes, owners)
		wasPatient := p.stillWaits("t0")
		time.Sleep(placePatience + time.Millisecond)
		if node, _ := p.choose("t0", nodes, owners); node.ID != first.ID || !wasPatient || p.stillWaits("t0") {
			t.Errorf("the topic went from node %s to %s, or does not wait for just placePatience", first.ID, node.ID)
		}
	})
}

func TestPlacerIncludesANodeThatJoinsDuringTheElections(t *testing.T) {
	p, nodes := placer{recent: map[string]placement{}}, peers.Members{{ID: "a"}, {ID: "b"}, {ID: "c"}}
	for up := range len(nodes) {
		got := map[string]int{}
		for i := range 60 {
			node, _ := p.choose(fmt.Sprint("t", i), nodes[:up+1], nil)
			got[node.ID]++
		}
		if newest := got[nodes[up].ID]; newest < 60/(up+1)-1 {
			t.Errorf("%d nodes got %v homes", up+1, got)
		}
	}
}
