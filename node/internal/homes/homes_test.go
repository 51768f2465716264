package homes

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

var (
	first  = record{}.replaced(location{2, "z"}, 15)
	moving = first.towards(location{3, "a"})
)

func TestLaterRecordWins(t *testing.T) {
	foundedApart := record{}.replaced(location{2, "zz"}, 16).towards(location{})
	var texts []string
	for _, r := range []record{{}, foundedApart, first, moving, moving.arrived(), first.replaced(location{1, "a"}, 99)} {
		texts = append(texts, r.String())
	}
	if !slices.IsSorted(texts) {
		t.Errorf("not in order: %q", texts)
	}
}

func TestOnlyOnePartOfASplitMeshCanFoundAHome(t *testing.T) {
	for size := 1; size <= 8; size++ {
		for split := range 1 << size {
			isQuorum := func(side int) bool {
				var members peers.Members
				for i := range size {
					members = append(members, peers.Member{ID: fmt.Sprint(i), Alive: split>>i&1 == side})
				}
				j := electorateOf("orders", members)
				return j.isQuorum(j.voters)
			}
			if isQuorum(0) == isQuorum(1) {
				t.Fatalf("%d nodes, split as %b: both parts get %t", size, split, isQuorum(0))
			}
		}
	}
}

func TestAnotherClockKeepsDelaysAndTimeoutsApart(t *testing.T) {
	const now, skew = 1 << 60, -1_000_000_001
	delay, timeout, atOnce := message.DelayUntil(now), message.InFlightUntil(now), message.DelayUntil(1)
	s := step{Now: now, Messages: []message.Message{{Due: delay}, {Due: timeout}, {Due: atOnce}}}
	c := journal.CursorOutline{Unfinished: []journal.UnfinishedAt{{Due: timeout}}, Running: []journal.UnfinishedAt{{Due: timeout}}}
	move.Shift(s.Messages, map[string]journal.Outline{"orders": {Cursors: []journal.CursorOutline{c}}}, s.Now, s.Now+skew)
	m := s.Messages
	if c.Unfinished[0].Due != m[1].Due || c.Running[0].Due != m[1].Due {
		t.Errorf("got %+v, want the timeout %d in both lists", c, m[1].Due)
	}
	if late := m[0].Due - (delay + skew); late < 0 || late > 1e6 {
		t.Errorf("a delay ends %d ns late", late)
	}
	if message.MayBeInFlight(1, m[0].Due) || !message.MayBeInFlight(1, m[1].Due) || m[2].Due != atOnce {
		t.Errorf("got %+v, want a delay, a timeout and no time", m)
	}
}

func FuzzNote(f *testing.F) {
	f.Add(note{arriving, moving}.String())
	f.Fuzz(func(t *testing.T, text string) {
		if n := parseNote(text); parseNote(n.String()) != n {
			t.Errorf("%q is read as %v, and that as %v", text, n, parseNote(n.String()))
		}
	})
}

func TestHomesKeepTheirFormat(t *testing.T) {
	wiretest.Bytes(t, note{arriving, moving}.String(), "'arriving 00000001 7ffffffffffffff0 00000001 2/z 3/a'")
	wiretest.JSON(t, voteRequest{"t", "r", "p"}, `{"topic":"t","record":"r","proposal":"p"}`)
	wiretest.JSON(t, voteReply{"r", true, "v", 3, 4, 5}, `{"record":"r","known":true,"vote":"v","safety":3,"messages":4,"room":5}`)
	readsStored(t, "step", stepCall.Question, step{
		Do: doComplete, Topic: "t", Record: "r", Now: 1, Stream: "t:c", Messages: []message.Message{{ID: 1, Timestamp: 2, Due: 3, Attempts: 4, Body: "body"}},
		Outlines: map[string]journal.Outline{"t": {
			Last: 9, Released: 8, FirstRetained: 1, Dropped: [][2]uint64{{2, 3}}, Created: 4,
			Retention: journal.Retention{Age: 1, Bytes: 2, Version: 3, FromFile: true},
			Cursors:   []journal.CursorOutline{{Channel: "c", Created: 5, Next: 7, Unfinished: []journal.UnfinishedAt{{Number: 6, Due: 1, Attempts: 2}}}},
		}},
	})
	readsStored(t, "reply", stepCall.Answer, reply{Refusal: "no", Elsewhere: true, Now: 1, Streams: []string{"t"}})
}

// readsStored only reads, because gob numbers its types anew in each process.
func readsStored[T any](t *testing.T, name string, format peers.Format[T], want T) {
	stored, err := os.ReadFile("testdata/" + name + ".gob")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := format.Read(bytes.NewReader(stored)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the stored %s is read as %+v (%v), want %+v", name, got, err, want)
	}
}
