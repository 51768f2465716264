package letters

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestStatusSaysWhetherANodeIsUnavailable(t *testing.T) {
	for _, c := range []struct {
		status int
		text   string
		want   bool
	}{
		{503, "any words", true},
		{409, "any words", true},
		{429, "any words", false},
		{0, "connection reset", true},
	} {
		if got := isUnavailable(admin.NodeResult{Status: c.status, Text: c.text}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

// waitingOn returns letters of t/c that wait in dead/kept on a node.
func waitingOn(node string, ids ...string) (all []api.FoundMessage) {
	for _, id := range ids {
		all = append(all, api.FoundMessage{
			Topic: "dead", ID: id, Timestamp: time.Unix(0, 5), Letter: &api.Letter{Topic: "t", Channel: "c"},
			Places: []api.Location{{Node: node, Channel: "kept", State: api.Waiting}},
		})
	}
	return all
}

// finding returns a search that finds some letters, and then ends with err.
func finding(found []api.FoundMessage, err error) Search {
	return func(use func(*api.FoundMessage) error) error {
		for _, m := range found {
			m.Places = slices.Clone(m.Places)
			if err := use(&m); err != nil {
				return err
			}
		}
		return err
	}
}

func choose(t *testing.T, sendBack bool, found []api.FoundMessage) *Choice {
	t.Helper()
	ch := NewChoice(sendBack)
	if err := finding(found, nil)(ch.Add); err != nil {
		t.Fatal(err)
	}
	return ch
}

var errNode = errors.New("the node has failed")

// answer returns the result of a node that takes n letters or, with a status other than 200, fails.
func answer(status, n int) (admin.Result, error) {
	if status != http.StatusOK {
		return admin.Result{Nodes: []admin.NodeResult{{Status: status}}}, errNode
	}
	return admin.Result{Nodes: []admin.NodeResult{{Messages: int64(n)}}}, nil
}

func alsoIn(node, channel string) func(*api.FoundMessage) {
	return func(m *api.FoundMessage) {
		m.Places = append(m.Places, api.Location{Node: node, Channel: channel, State: api.Waiting})
	}
}

func TestLetterIsEitherChosenOrReported(t *testing.T) {
	for name, c := range map[string]struct {
		change            func(*api.FoundMessage)
		sentBack, dropped int64
	}{
		"on two nodes":      {alsoIn("b", "kept"), 1, 1},
		"also in a tail":    {alsoIn("a", "tail#ephemeral"), 1, 1},
		"in flight":         {func(m *api.FoundMessage) { m.Places[0].State = api.InFlight }, 0, 0},
		"unknown origin":    {func(m *api.FoundMessage) { m.Letter = nil }, 0, 1},
		"ephemeral topic":   {func(m *api.FoundMessage) { m.Letter.Topic = "t#ephemeral" }, 0, 1},
		"ephemeral channel": {func(m *api.FoundMessage) { m.Letter.Channel = "c#ephemeral" }, 0, 1},
	} {
		found := waitingOn("a", "1")
		c.change(&found[0])
		for sendBack, want := range map[bool]int64{true: c.sentBack, false: c.dropped} {
			if ch := choose(t, sendBack, found); ch.Count() != want || (len(ch.Obstacles()) > 0) != (want == 0) {
				t.Errorf("%s: %d would be %s, want %d; the obstacles are %q", name, ch.Count(), ch.Done(), want, ch.Obstacles())
			}
		}
	}
}

func TestLetterInSeveralChannelsIsRefused(t *testing.T) {
	m, ch := &waitingOn("a", "1")[0], NewChoice(false)
	alsoIn("a", "audit")(m)
	if err := ch.Add(m); !errors.As(err, new(*SeveralChannelsError)) || ch.Count() > 0 {
		t.Errorf("got %v, and %d letters are chosen", err, ch.Count())
	}
}

func TestChoiceDoesWhatItAnnounces(t *testing.T) {
	for kind, done := range map[admin.Kind]string{admin.SendBack: "sent back", admin.DropWaiting: "dropped"} {
		sendBack := kind == admin.SendBack
		ch := choose(t, sendBack, waitingOn("a", "1"))
		if ch.Done() != done || ch.Origins["t"] != sendBack || (len(ch.Plan.Drops) == 0) != sendBack {
			t.Errorf("%s: the letters are %s, with the origins %v and the plan %+v", kind, ch.Done(), ch.Origins, ch.Plan)
		}
		if got := ch.Needs(); len(got) != 1 || got[0] != kind.Need("dead", "kept") {
			t.Errorf("%s needs %+v", kind, got)
		}
		var got admin.Action
		n, err := ch.Apply(t.Context(), func(_ Queue, act admin.Action) (admin.Result, error) {
			got = act
			return answer(http.StatusOK, 1)
		}, finding(nil, errors.New("a needless search")))
		want := admin.Action{Kind: kind, Topic: "dead", Channel: "kept", IDs: []string{"1"}, Timestamps: []time.Time{time.Unix(0, 5).UTC()}}
		if n != 1 || err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %d and %v from the action %+v", kind, n, err, got)
		}
	}
}

func TestLettersAreSoughtAgainOnlyAfterAChangeOfLeader(t *testing.T) {
	moved := finding(waitingOn("b", "2", "3", "given up meanwhile"), nil)
	oneInFlight, twoOrigins := waitingOn("b", "2", "3"), waitingOn("b", "2", "3")
	oneInFlight[0].Places[0].State, twoOrigins[0].Letter.Channel = api.InFlight, "d"
	for name, c := range map[string]struct {
		statusOfA, statusOfB int // 0 is no answer
		again                Search
		askedOfB             []string
		sent                 int64
		fails                bool
	}{
		"letters have moved":    {200, 200, moved, []string{"2 3"}, 3, false},
		"leader is killed":      {0, 200, moved, []string{"2 3"}, 3, false},
		"leader stops":          {409, 200, moved, []string{"2 3"}, 3, false},
		"quorum stays lost":     {503, 503, moved, slices.Repeat([]string{"2 3"}, 6), 1, true},
		"target refuses":        {429, 200, moved, nil, 0, true},
		"search is incomplete":  {503, 200, finding(nil, errNode), nil, 0, true},
		"letters are gone":      {200, 200, finding(nil, nil), nil, 1, false},
		"a consumer has one":    {503, 200, finding(oneInFlight, nil), []string{"3"}, 2, false},
		"each origin by itself": {503, 200, finding(twoOrigins, nil), []string{"2", "3"}, 3, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var asked []string
			sent, err := choose(t, true, waitingOn("a", "1", "2", "3")).Apply(t.Context(), func(q Queue, act admin.Action) (admin.Result, error) {
				if q.node == "a" {
					return answer(c.statusOfA, 1)
				}
				asked = append(asked, strings.Join(act.IDs, " "))
				return answer(c.statusOfB, len(act.IDs))
			}, c.again)
			if slices.Sort(asked); sent != c.sent || (err != nil) != c.fails || !slices.Equal(asked, c.askedOfB) {
				t.Errorf("%s: got %d and %v after asking b for %q", name, sent, err, asked)
			}
		})
	}
}

func TestInterruptedChoiceIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		n, err := choose(t, false, waitingOn("a", "1")).Apply(ctx, func(Queue, admin.Action) (admin.Result, error) {
			interrupt()
			return answer(0, 0)
		}, finding(nil, nil))
		if n != 0 || err == nil {
			t.Errorf("got %d and %v", n, err)
		}
	})
}

func TestNodeThatFailsGetsNoMoreLettersAndStopsNoOther(t *testing.T) {
	const perNode = 1500 // two actions
	var found []api.FoundMessage
	for i := range 3 * perNode {
		found = append(found, waitingOn(fmt.Sprint("n", i%3), fmt.Sprint(i))...)
	}
	statuses, asked := []int{429, 503, 200}, map[string]int{}
	n, err := choose(t, true, found).Apply(t.Context(), func(q Queue, act admin.Action) (admin.Result, error) {
		asked[q.node]++
		return answer(statuses[len(asked)-1], len(act.IDs))
	}, finding(nil, nil))
	if n != perNode || err == nil || !slices.Equal(slices.Sorted(maps.Values(asked)), []int{1, 1, 2}) {
		t.Errorf("got %d and %v after the actions %v", n, err, asked)
	}
}

func TestSharedAddressNamesNoNode(t *testing.T) {
	q := Queue{node: "a", address: "host:1"}
	for addressOfB, want := range map[string]string{"host:1": "a", "host:2": "host:1"} {
		if got := q.NodeAmong(map[string]string{"a": "host:1", "b": addressOfB}); got != want {
			t.Errorf("with b at %s: got %s, want %s", addressOfB, got, want)
		}
	}
}
