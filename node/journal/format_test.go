package journal

import (
	"bytes"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/raftstore/wal"
)

// A member applies a stored entry, and then offers its snapshot and supplies its messages.
func TestMembersKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[byte]byte{'r': kindRemoveChannel, 'w': kindDropWaiting, 'x': kindRemoveTopic, 'd': answerDamaged, 'u': answerUnknown})
	const (
		messages = "12 04 00 03 01'x'  02 02 0e 00 01'y'"
		cursor   = "01'c' 01 03  01 02  01 04 01 0e  08"
		retain   = "01 01 05 06 07 08 01"
		entry    = "01  'n' 03000000 01't' 00  'o' 03000000 01't' 01  'k' 09000000 01't'" + retain +
			"'p' 0f000000 01't' 02" + messages + "'c' 0d000000 01't'" + cursor
	)
	published := []message.Message{{ID: 9, Timestamp: 2, Attempts: 3, Body: "x"}, {ID: 10, Timestamp: 3, Due: 7, Body: "y"}}
	wiretest.Bytes(t, appendMessages(nil, published), "02"+messages)
	c := cursorRecord{channel: "c", whole: true, next: 3, created: 8, changes: []change{
		{pending: pending{number: 1}, gone: true}, {pending: pending{number: 2, attempts: 1, due: 7}},
	}}
	wiretest.Bytes(t, c.append(nil), cursor)
	h := header{retains: true, firstRetained: 1, created: 5, recorded: Retention{Age: 6, Bytes: 7, Version: 8, FromFile: true}}
	wiretest.Bytes(t, h.appendRetain(nil), retain)

	r, err := openFiles(ReplicaOptions{Options: Options{Dir: t.TempDir()}}, wal.Options{})
	must(t, err)
	defer func() { must(t, r.files.Close()) }()
	_, err = soleMember{r}.Append(wiretest.Parse(t, entry))
	must(t, err)
	at := r.state.topics["t"].runTable.runs[0].at
	const (
		run  = "0d bef891b00b 04 02 00"               // after its place: length, checksum, timestamps, no head
		sets = "03000000 02 0e 00  03000000 02 0e 01" // the deferred messages, and the unfinished ones
	)
	var snapshot, supplied bytes.Buffer
	must(t, r.Capture()(&snapshot))
	wiretest.Bytes(t, snapshot.Bytes(), "2a000000 03 01 01 25'"+at.File+"' 01"+
		"25000000 01't' 01 02 02 01 00"+retain+"01 00 01 02 02 cf04"+run+"01 01 01'c' 03 08 01"+sets)

	q := request{index: 1, wants: []wantedRange{{topic: "t", from: 1, to: 3}}}
	must(t, r.Supply(wiretest.Bytes(t, q.append(nil), "01 01 01 01't' 01 03"), &supplied))
	wiretest.Bytes(t, supplied.Bytes(), "1b000000 'r' 01 02 02 00"+run+"02"+messages+"01000000 'e'")
}

// These fields came with the ability journal-2.
func TestHeadersKeepTheirFormat(t *testing.T) {
	read := func(b []byte) *reader { return &reader{message.Reader{Rest: b}} }
	h := header{last: 9}
	drop := wiretest.Bytes(t, h.appendDrop(nil, []span{{1, 2}, {4, 4}, {6, 8}}), "02  02 04 04 06 08")
	must(t, h.apply(kindDropWaiting, read(drop), 1))
	var restored header
	restored.readNumbering(read(wiretest.Bytes(t, h.appendNumbering(nil), "09 02 00  03 01 02 04 04 06 08")))
	must(t, restored.apply(kindDropWaiting, read(wiretest.Parse(t, "03")), 1)) // as earlier releases write it
	if n := restored.countFrom(1); n != 2 {
		t.Errorf("%d messages are left, want the fifth and the ninth", n)
	}

	for flags, want := range map[string]Retention{"00": {}, "01": {FromFile: true}, "02": {Shared: true}, "03": {FromFile: true, Shared: true}} {
		h.recorded = want
		must(t, restored.apply(kindRetain, read(wiretest.Bytes(t, h.appendRetain(nil), "00 00  00 00 00 00 "+flags)), 1))
		if restored.recorded != want {
			t.Errorf("the flags %s are read as %+v, want %+v", flags, restored.recorded, want)
		}
	}
}

func TestIndexesKeepTheirFormat(t *testing.T) {
	body := string(bytes.Repeat([]byte("x"), 4096))
	b := appendMessages(nil, []message.Message{{ID: 1, Timestamp: 5, Body: body}, {ID: 2, Timestamp: 7, Body: body}})
	wiretest.Bytes(t, appendIndex(b, 0)[len(b):], "8720 01 02 0a cffab7c90a  8620 01 02 04 cddcf1be01  0d200000 0d200000 4d6edc17")
}
