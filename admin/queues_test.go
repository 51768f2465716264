package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// queueScene has a fleet whose last node hangs, and the censuses that a call gets before and after its work.
type queueScene struct {
	*fakeFleet
	before, after standing.Census
	hasHungUp     bool
	body          string
	query         string
}

func newQueueScene() *queueScene {
	s := &queueScene{fakeFleet: newFakeFleet(3, fakeStats(1)), query: "topic=t&channel=c"}
	s.answers = map[string]any{"/channel/waiting/drop": api.Affected{Messages: 2}, "/messages/find": api.Found{}}
	s.nodes[2].hangs = true
	for _, c := range []*standing.Census{&s.before, &s.after} {
		for _, n := range s.nodes[:2] {
			c.Shares = append(c.Shares, standing.Share{NodeID: n.name, Node: n.name, Mark: "m", HasChannel: true, Waiting: 2})
		}
	}
	return s
}

// call returns the status of a route's answer, and the number of changes that each node has got.
func (s *queueScene) call(t *testing.T, verb string) string {
	t.Helper()
	a, next := s.patientAdmin(), &s.before
	a.HasHungUp = func(*http.Request) bool { return s.hasHungUp }
	a.Census = func(context.Context, string, string, time.Time) (c standing.Census) {
		c, next = *next, &s.after
		return c
	}
	for _, r := range a.queueRoutes() {
		if strings.HasSuffix(r.Path(), verb) {
			ctx := WithUser(t.Context(), User{Principal: access.Principal{Role: AdminRole}})
			req := httptest.NewRequestWithContext(ctx, r.Method(), r.Path()+"?"+s.query, strings.NewReader(s.body))
			w := httptest.NewRecorder()
			a.routeHandler(r).ServeHTTP(w, req)
			t.Log(w.Body)
			return fmt.Sprint(w.Code, len(s.nodes[0].posts), len(s.nodes[1].posts), len(s.nodes[2].posts))
		}
	}
	return "no such route"
}

func TestQueueCallSucceedsOnlyWithTheWholeTruth(t *testing.T) {
	const drop = "drop-waiting"
	gap := api.Found{Missing: []api.Unsearched{{Node: "n2", Reason: "is down"}}}
	for _, c := range []struct {
		name, verb string
		change     func(*queueScene)
		want       string
	}{
		{"newer jobs wait", drop, func(*queueScene) {}, "200 1 1 0"},
		{"a body", drop, func(s *queueScene) { s.body = `{"ids":["1"]}` }, "400 0 0 0"},
		{"a gap before", drop, func(s *queueScene) { s.before.Gap = "x" }, "503 0 0 0"},
		{"a move before", drop, func(s *queueScene) { s.before.Unsettled = "x" }, "503 0 0 0"},
		{"a drain", drop, func(s *queueScene) { s.before.Shares[1].Suspended = true }, "503 0 0 0"},
		{"a drained node", drop, func(s *queueScene) { s.before.Shares[1].Suspended, s.before.Shares[1].Waiting = true, 0 }, "200 1 0 0"},
		{"jobs in the topic", drop, func(s *queueScene) { s.before.Shares[1].InTopic = 1 }, "503 0 0 0"},
		{"a node that has left", drop, func(s *queueScene) { s.before.Shares[1].Node = "gone" }, "503 0 0 0"},
		{"a caller that has gone", drop, func(s *queueScene) { s.hasHungUp = true }, "503 0 0 0"},
		{"a node that fails", drop, func(s *queueScene) { s.nodes[1].fails = map[string]int{"/channel/waiting/drop": 500} }, "502 1 1 0"},
		{"a gap after", drop, func(s *queueScene) { s.after = standing.Census{Gap: "x"} }, "502 1 1 0"},
		{"a move meanwhile", drop, func(s *queueScene) { s.after.Shares[1].Mark = "n" }, "502 1 1 0"},
		{"a new leader", drop, func(s *queueScene) { s.after.LedSince = time.Now().Add(time.Hour) }, "502 1 1 0"},
		{"a move that leaves nothing", drop, func(s *queueScene) { s.after.Shares = nil }, "200 1 1 0"},
		{"foreign letters", drop, func(s *queueScene) { s.before.HasLetters, s.before.Shares[0].Waiting = true, 3 }, "502 1 1 0"},
		{"letters whose delays are unknown", drop, func(s *queueScene) {
			s.query, s.answers["/messages/find"] = "topic=t", gap
			s.before.HasLetters, s.before.Shares[0].InTopic = true, 1
		}, "503 0 0 0"},
		{"a channel that only a missing node may have", "counts", func(s *queueScene) {
			s.before = standing.Census{HasChannels: true, Gap: "x"}
		}, "503 0 0 0"},
		{"a resume during a move", "resume", func(s *queueScene) { s.before.Unsettled, s.after.Unsettled = "x", "x" }, "200 1 0 0"},
		{"a resume with a gap", "resume", func(s *queueScene) { s.before.Gap, s.after.Gap = "x", "x" }, "502 1 0 0"},
		{"a resume that fails", "resume", func(s *queueScene) { s.nodes[0].fails = map[string]int{"/channel/unpause": 503} }, "502 1 0 0"},
		{"a node that is not paused", "pause", func(s *queueScene) { s.after.Shares[0].Paused = true }, "502 1 0 0"},
		{"a count during a move", "counts", func(s *queueScene) { s.before.Unsettled = "x" }, "503 0 0 0"},
		{"a list", "jobs", func(*queueScene) {}, "200 0 0 0"},
		{"a list that lacks a node", "jobs", func(s *queueScene) { s.answers["/messages/find"] = gap }, "503 0 0 0"},
		{"a list without some letters", "jobs", func(s *queueScene) { s.answers["/messages/find"] = api.Found{Withheld: true} }, "403 0 0 0"},
		{"a list during a move", "jobs", func(s *queueScene) { s.after.Shares[1].Mark = "n" }, "503 0 0 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newQueueScene()
			c.change(s)
			if got := s.call(t, c.verb); got != c.want {
				t.Errorf("got the status and the changes %s, want %s", got, c.want)
			}
		})
	}
}
