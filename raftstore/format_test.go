package raftstore

import (
	"bufio"
	"bytes"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
)

func TestCallsKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[string]string{"raft": PurposeRaft, "raft/s": purposeOf("s"), "raft-follow": PurposeFollow, "raft-request": CallKind})
	wiretest.Constants(t, map[byte]byte{'a': askApply, 'r': askRead, 'p': askPromise, 't': askTransfer, 'x': askRemove})
	wiretest.JSON(t, promise{Servers: []string{"s"}}, `{"format":0,"servers":["s"]}`)
	wiretest.JSON(t, reply{
		Position: position{identity{Cluster: "c", Generation: 1, Off: true}, 2}, Before: 3, Answer: []byte("x"), NotLeader: true,
	}, `{"position":{"cluster":"c","generation":1,"off":true,"at":2},"before":3,"answer":"eA==","not_leader":true}`)
}

func TestNotesKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[role]role{"none": roleNone, "spare": roleSpare, "voter": roleVoter, "leader": roleLeader})
	wiretest.JSON(t, announcement{
		Server: "s", Expect: 3, State: true, Cluster: "c", Generation: 1, Role: roleVoter, Term: 2, Leaving: true,
		CannotWrite: true, Voters: []string{"v"}, Spares: []string{"p"},
	}, `{"server":"s","expect":3,"state":true,"cluster":"c","generation":1,"role":"voter","term":2,"leaving":true,
		"cannot_write":true,"voters":["v"],"spares":["p"]}`)
}

func TestEntriesAndSnapshotsKeepTheirFormat(t *testing.T) {
	const storedRequest = "09000000000000000000000000000000"
	id := identity{Cluster: "c", Generation: 1}
	wiretest.Constants(t, map[byte]byte{'o': entryOff, 'O': entryOn, 's': frameSnapshot, 'b': frameHeartbeat})
	wiretest.Bytes(t, encodeCommands(requestID{9}, []byte("x"), []byte("yz")), "01'c'"+storedRequest+"01'x' 02'yz'")
	wiretest.Bytes(t, encodeIdentity(id), `01'i' '{"cluster":"c","generation":1}'`)

	var frame bytes.Buffer
	w := bufio.NewWriter(&frame)
	writeFrame(w, frameEntry, 2, []byte("x"))
	_ = w.Flush() // a buffer cannot fail
	wiretest.Bytes(t, frame.Bytes(), "'e' 02 01'x'")

	head := wiretest.Parse(t, `'nsqmesh catalog 1' 0a 25'{"cluster":"c","generation":1,"at":2}' 01`+storedRequest+"01'x'")
	at, a, err := readSnapshotHead(bufio.NewReader(bytes.NewReader(head)))
	if err != nil || at != (position{id, 2}) || string(a.known[requestID{9}]) != "x" {
		t.Errorf("the head of a snapshot is read as %+v, %+v (%v)", at, a, err)
	}
}

// The names in offers are those of raft's own types, so an upgrade of raft may change them.
func TestDataStreamsKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[byte]byte{0xd1: dataStreamByte})
	wiretest.Constants(t, map[string]string{"the disk has no room for it": errNoRoom.Error()}) // a leader looks for this text
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte("i"), Addr: []byte("a")}
	wiretest.JSON(t, dataMessage{
		Offer: &raft.InstallSnapshotRequest{
			RPCHeader: header, SnapshotVersion: 1, Term: 2, Leader: []byte("l"), LastLogIndex: 4, LastLogTerm: 5,
			Configuration: []byte("c"), ConfigurationIndex: 6, Size: 7,
		},
		Request: []byte("x"), Installed: &raft.InstallSnapshotResponse{RPCHeader: header, Term: 2, Success: true}, Failed: "f",
	}, `{"offer":{"ProtocolVersion":3,"ID":"aQ==","Addr":"YQ==","SnapshotVersion":1,"Term":2,"Leader":"bA==","LastLogIndex":4,"LastLogTerm":5,
		"Peers":null,"Configuration":"Yw==","ConfigurationIndex":6,"Size":7},"request":"eA==",
		"installed":{"ProtocolVersion":3,"ID":"aQ==","Addr":"YQ==","Term":2,"Success":true},"failed":"f"}`)
}
