package admin

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestActionOnAllMessagesRefusesEachFilterOfASearch(t *testing.T) {
	for _, kind := range []Kind{Requeue, Move, MoveWaiting, DropWaiting, SendBack} {
		act := Action{Kind: kind, Topic: "t", Channel: "c"}
		for name := range strings.FieldsSeq("channel text error from until state node origin max next") {
			if act.CheckFilters(url.Values{name: {"", "x"}}, nil) == nil {
				t.Errorf("%s ignores %s in the URL", kind, name)
			}
			for _, form := range []string{`%s=x`, `{%q:"x"}`, `{%q:5}`, `{%q:["x"]}`} {
				if body := fmt.Appendf(nil, form, name); act.CheckFilters(nil, body) == nil {
					t.Errorf("%s ignores the body %s", kind, body)
				}
			}
		}
	}
}

func TestFilterIsAcceptedOnlyIfTheActionStaysWithinIt(t *testing.T) {
	drop := Action{Kind: DropWaiting, Channel: "c", Nodes: []string{"n1"}}
	for _, c := range []struct {
		act      Action
		body     string
		accepted bool
	}{
		{drop, "text=&channel=c&node=n1&state=waiting", true},
		{drop, "no_dead=true", false},
		{drop, `{"text":null,"node":["n1"]}`, true},
		{drop, "text=waiting", false},
		{drop, "state=dead", false},
		{drop, "state=in_flight", false},
		{Action{Kind: DropWaiting}, "state=waiting", false}, // a topic would also drop its deferred messages
		{Action{Kind: DropWaiting, Nodes: []string{"n1", "n2"}}, "node=n1", false},
		{Action{Kind: DropWaiting, IDs: []string{"a"}}, "text=x", true},
		{Action{Kind: SendBack}, "state=dead", true},
		{Action{Kind: Requeue}, "state=in_flight", true},
		{Action{Kind: Move}, "state=in_flight", true},
		{Action{Kind: Replay}, "from=1h", true},
	} {
		if err := c.act.CheckFilters(nil, []byte(c.body)); (err == nil) != c.accepted {
			t.Errorf("%s with %s: got %v", c.act.Kind, c.body, err)
		}
	}
}

func TestAPIDropsNothingIfItWouldIgnoreAChoice(t *testing.T) {
	for _, c := range []struct {
		query, fields string
		status        int
	}{
		{"", "", http.StatusOK},
		{"?text=x", "", http.StatusBadRequest},
		{"", `,"error":"x"`, http.StatusBadRequest},
		{"", `,"ids":[]`, http.StatusBadRequest},
		{"", `,"timestamps":["2027-01-01T00:00:00Z"]`, http.StatusBadRequest},
		{"", `,"ids":["a","b"],"timestamps":["2027-01-01T00:00:00Z"]`, http.StatusBadRequest},
		{"", `,"nodes":"n2"`, http.StatusBadRequest},
	} {
		f := newFakeFleet(1, fakeStats(1))
		w := stockCall(f.patientAdmin(), AdminRole, "POST", "/api/v1/actions"+c.query, `{"kind":"drop-waiting","topic":"topic-0000"`+c.fields+"}")
		if posts := f.nodes[0].posts; w.Code != c.status || (len(posts) > 0) != (c.status == http.StatusOK) {
			t.Errorf("%s%s: got %d %s after %q", c.query, c.fields, w.Code, w.Body, posts)
		}
	}
}
