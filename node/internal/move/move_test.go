package move

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

func TestMovesDoNotCountOnTheSameRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := reservations{space: func() (int64, int64) { return 150, 50 }, byMove: map[string]reservation{}}
		want := func(id string, bytes int64, granted bool) {
			t.Helper()
			if got, _ := p.answer(t.Context(), request{id, bytes}); got != (grant{100, granted}) {
				t.Errorf("%s asks for %d bytes and gets %+v", id, bytes, got)
			}
		}
		want("a", 101, false)
		want("a", 60, true)
		want("b", 60, false)
		want("a", 0, true)
		want("b", 60, true)
		time.Sleep(time.Hour) // its node has died
		want("c", 100, true)
	})
}

func TestCopyNeedsRoomOnTheTakerAndMostReplicas(t *testing.T) {
	for full, want := range map[string]error{"": nil, "b": nil, "a": errNoRoom, "bc": errNoRoom} {
		var answers []peers.Answer[grant]
		for _, id := range []string{"a", "b", "c"} {
			answers = append(answers, peers.Answer[grant]{From: peers.Member{ID: id}, Value: grant{Granted: !strings.Contains(full, id)}})
		}
		if err := checkGrants(answers, peers.Member{ID: "a"}, 1); !errors.Is(err, want) {
			t.Errorf("with full disks on %q: got %v, want %v", full, err, want)
		}
	}
}

func TestMovesKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, request{"m", 1}, `{"move":"m","bytes":1}`)
	wiretest.JSON(t, grant{2, true}, `{"free":2,"granted":true}`)
	wiretest.Bytes(t, journal.Name{Topic: "t", Channel: "c", Move: idAt(255)}.String(), "'t:c@00000000000000ff'")
	const fields = "{Do: Journal: Log: Now:0 Safety:durability=disk Retains:false Messages:[] Outlines:map[]} {Refusal: Journal: Arrived:false}"
	if got := fmt.Sprintf("%+v %+v", step{Safety: 1}, reply{}); got != fields { // gob goes by these names
		t.Errorf("got %s, want %s", got, fields)
	}
}
