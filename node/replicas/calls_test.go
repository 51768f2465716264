package replicas

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// Nodes of other releases read and write these texts, so no name in them may change.
func TestCallsKeepTheirFormat(t *testing.T) {
	for stored, want := range map[string]any{
		`{"do":"invite","id":"j","owner":"o","replicas":3,"server":"s","bytes":4,"most":2,"from":"f"}`: &request{
			Do: doInvite, ID: "j", Owner: "o", Replicas: 3, Server: "s", Bytes: 4, Most: 2, From: "f",
		},
		`{"do":"supply","id":"j","gap":{"first":1,"last":2,"term":3},"offset":4}`: &request{
			Do: doSupply, ID: "j", Gap: wal.Gap{First: 1, Last: 2, Term: 3}, Offset: 4,
		},
		`{"entries":"eA==","busy":true}`: &answer{Entries: []byte("x"), Busy: true},
		`{"server":"s","leads":true,"follows":true,"last":5,"members":["m"],"ended":true,"owned":"j"}`: &answer{
			Server: "s", Leads: true, Follows: true, Last: 5, Members: []string{"m"}, Ended: true, Owned: "j",
		},
	} {
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface()
		if err := json.Unmarshal([]byte(stored), got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is read as %+v (%v), want %+v", stored, got, err, want)
		}
	}
}
