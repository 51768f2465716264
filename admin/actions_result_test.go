package admin

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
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
