package admin

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

func TestAFailedNodeFailsOnlyActionsThatNeedIt(t *testing.T) {
	dead, hung := NodeResult{Away: true, err: errors.New("is dead")}, NodeResult{err: errTimeout}
	for name, tc := range map[string]struct {
		act               Action
		other             NodeResult
		complete, partial bool
	}{
		"the chosen letter is sent back": {Action{Kind: SendBack, IDs: []string{"a"}}, dead, true, false},
		"it was named twice":             {Action{Kind: DropWaiting, IDs: []string{"a", "a"}}, hung, true, false},
		"a chosen message is missing":    {Action{Kind: ReleaseMessage, IDs: []string{"a", "b"}}, dead, false, false},
		"a dead node may have more":      {Action{Kind: MoveWaiting}, dead, false, true},
		"a live node fails":              {Action{Kind: EmptyChannel}, hung, false, false},
		"a delete is applied later":      {Action{Kind: DeleteTopic}, dead, true, false},
		"a channel is created later":     {Action{Kind: CreateChannel}, dead, true, false},
		"a named node lacks the channel": {Action{Kind: CreateChannel, Nodes: []string{"n1", "n2"}}, dead, false, false},
		"a stock nsqd misses a pause":    {Action{Kind: PauseTopic}, NodeResult{Away: true, stock: true, err: dead.err}, false, false},
		"an outdated node delivers on":   {Action{Kind: PauseTopic}, NodeResult{Away: true, err: errOutdated}, false, false},
	} {
		r := Result{Action: tc.act, Nodes: []NodeResult{{OK: true, Messages: 1}, tc.other}}
		if r.summarize(false); r.OK || r.Complete != tc.complete || r.Partial != tc.partial {
			t.Errorf("%s: ok %v, complete %v, partial %v: %s", name, r.OK, r.Complete, r.Partial, r.Summary)
		}
	}
}

func TestEmptyIsCompleteIfReplicasStandInForADeadNode(t *testing.T) {
	for want, missing := range map[string][]api.Unsearched{
		"emptied on 2 nodes": nil,
		"emptied on 2 of 3 nodes; messages may remain on the rest (n3: has been dead for 5 s)": {{Node: "n3"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(3, fakeStats(1))
			f.nodes[2].status = "dead"
			o := f.admin().Options
			o.Lookupd = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				if req.URL.Path == "/messages/find" {
					writeJSON(w, http.StatusOK, api.Found{Missing: missing})
					return
				}
				f.lookup(w, req)
			})
			a := New(o)
			a.http = &http.Client{Transport: f}
			r, err := a.Do(asUser(t, AdminRole), Action{Kind: EmptyTopic, Topic: "topic-0000"})
			if err != nil || r.Summary != want || r.Complete != (missing == nil) {
				t.Errorf("got %+v, %v, want %q", r, err, want)
			}
		})
	}
}

func TestResultHasTheStatusOfARefusal(t *testing.T) {
	r := Result{Action: Action{Kind: SendBack}, Nodes: []NodeResult{{err: &nodehttp.StatusError{Status: 429}}, {err: errTimeout}}}
	r.summarize(false)
	if r.Nodes[0].Status != 429 || r.Nodes[1].Status != 0 {
		t.Errorf("got %+v", r.Nodes)
	}
}

func TestActionIsPartialIfAStoppedNodeMayHaveMoreMessages(t *testing.T) {
	const drop, id, otherID = "/topic/waiting/drop", "000000000000000a", "000000000000000b"
	dropAll := Action{Kind: DropWaiting}
	for name, c := range map[string]struct {
		act         Action
		arrange     func(*fakeFleet)
		ok, partial bool
	}{
		"all messages":            {dropAll, nil, true, true},
		"a chosen one is missing": {Action{Kind: DropWaiting, IDs: []string{id, otherID}}, nil, true, true},
		"the chosen one is found": {Action{Kind: DropWaiting, IDs: []string{id}}, nil, true, false},
		"only on one node":        {Action{Kind: DropWaiting, Nodes: []string{"n1"}}, nil, true, false},
		"a pause":                 {Action{Kind: PauseTopic}, nil, true, false},
		"the live node fails":     {dropAll, func(f *fakeFleet) { f.nodes[0].fails = map[string]int{drop: 500} }, false, false},
		"a third node is dead":    {dropAll, func(f *fakeFleet) { f.nodes[2].status = "dead" }, false, true},
		"replicas stand in":       {dropAll, func(f *fakeFleet) { f.answers["/messages/find"] = api.Found{} }, true, false},
	} {
		f := newFakeFleet(3, fakeStats(1))
		f.nodes[1].status, f.nodes[2].stats = "left", fakeStats(0)
		f.answers = map[string]any{drop: api.Affected{Messages: 1}, "/messages/find": api.Found{Missing: []api.Unsearched{{Node: "n2"}}}}
		if c.arrange != nil {
			c.arrange(f)
		}
		c.act.Topic = "topic-0000"
		r, err := f.patientAdmin().Do(asUser(t, AdminRole), c.act)
		if err != nil || r.OK != c.ok || r.Partial != c.partial || strings.Contains(r.Summary, "on n2 (stopped)") != c.partial {
			t.Errorf("%s: got %+v and %v", name, r, err)
		}
	}
}

func TestActionFailsIfItsNodeRefusesAnyStep(t *testing.T) {
	for path, act := range map[string]Action{
		"/pub":            {Kind: Publish, Body: "x"},
		"/topic/create":   {Kind: CreateChannel, Channel: "c"},
		"/channel/create": {Kind: CreateChannel, Channel: "c"},
	} {
		f := newFakeFleet(2, fakeStats(1))
		f.nodes[1].fails = map[string]int{path: http.StatusServiceUnavailable}
		act.Topic, act.Nodes = "topic-0000", []string{"n2"}
		if r, err := f.patientAdmin().Do(asUser(t, AdminRole), act); err != nil || r.OK || r.Complete {
			t.Errorf("%s has failed, and the result is %+v, %v", path, r, err)
		}
	}
}

func TestEmptyFailsBesideAnOutdatedNode(t *testing.T) {
	f := newFakeFleet(2, fakeStats(1))
	f.nodes[1].outdated = true
	if r, err := f.patientAdmin().Do(asUser(t, AdminRole), Action{Kind: EmptyTopic, Topic: "topic-0000"}); err != nil || r.OK {
		t.Errorf("got %+v, %v", r, err)
	}
}
