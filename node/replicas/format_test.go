package replicas

import (
	"maps"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

func TestCallsKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[string]string{"journal": CallKind, "own": doOwn, "ask": doAsk, "drop": doDrop, "leave": doLeave})
	m := mark{Number: 6, Random: 7}
	wiretest.JSON(t, request{Do: doInvite, ID: "j", Owner: "o", Replicas: 3, Server: "s", Bytes: 4, Most: 2, From: "f", Remembered: m},
		`{"do":"invite","id":"j","owner":"o","replicas":3,"server":"s","bytes":4,"most":2,"from":"f","remembered":{"number":6,"random":7}}`)
	wiretest.JSON(t, request{Do: doSupply, ID: "j", Gap: wal.Gap{First: 1, Last: 2, Term: 3}, Offset: 4},
		`{"do":"supply","id":"j","gap":{"first":1,"last":2,"term":3},"offset":4}`)
	d := journal.Dispute{Index: 8, Term: 9}
	wiretest.JSON(t, request{Do: doAsk, ID: "j", Overruled: d}, `{"do":"ask","id":"j","overruled":{"index":8,"term":9}}`)
	wiretest.JSON(t, answer{Applied: new(uint64), Overruled: []journal.Dispute{d}},
		`{"applied":0,"overruled":[{"index":8,"term":9}]}`)
	wiretest.JSON(t, answer{LastTerm: 2, Voters: []string{"v"}, Seats: []string{"n"}}, `{"last_term":2,"voters":["v"],"seats":["n"]}`)
	wiretest.JSON(t, request{Do: doAsk, ID: "j", Ending: true}, `{"do":"ask","id":"j","ending":true}`)
	wiretest.JSON(t, answer{Holds: true}, `{"holds":true}`)
	wiretest.JSON(t, answer{Busy: true, Entries: []byte("x"), Mark: m, Remembered: m},
		`{"busy":true,"entries":"eA==","mark":{"number":6,"random":7},"remembered":{"number":6,"random":7}}`)
	wiretest.JSON(t, answer{Server: "s", Leads: true, Follows: true, Last: 5, Members: []string{"m"}, Ended: true, Owned: "j"},
		`{"server":"s","leads":true,"follows":true,"last":5,"members":["m"],"ended":true,"owned":"j"}`)
}

func TestNotesKeepTheirFormat(t *testing.T) {
	n := Node{ID: "n", Alive: true, Note: "1f a/0123456789abcdefxz b/0123456789abcdefw c/0123456789abcdefm"}
	if !n.isFull() || n.replicaCount() != 3 || !n.hasDamaged("a", "n/0123456789abcdef") {
		t.Errorf("%q is not read as a full node with three replicas, the first of them damaged", n.Note)
	}
	want := map[string]rune{"a": noteWantsZone, "b": noteWantsBalance, "c": noteMoving}
	if got := maps.Collect(n.moves()); !maps.Equal(got, want) {
		t.Errorf("read the moves %q, want %q", got, want)
	}
}
