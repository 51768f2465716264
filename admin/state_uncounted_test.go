package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

var unreadableQueue = api.UncountedStore{Cause: api.StoreUnreadable, Topics: []string{"topic-1"}, Channel: "a"}

// fleetLacking returns two nodes with an empty durable topic. The second cannot count some stores.
func fleetLacking(stores ...api.UncountedStore) *fakeFleet {
	const stats = `{"health":"OK","topics":[{"topic_name":"topic-1","channels":[{"channel_name":"a"},{"channel_name":"b"}]}],"uncounted":%s}`
	f := newFakeFleet(2, fmt.Appendf(nil, stats, "null"))
	list, _ := json.Marshal(stores)
	f.nodes[1].stats, f.known = fmt.Appendf(nil, stats, list), []string{"topic-1"}
	f.answers = map[string]any{"/policy": policyAnswer{Rules: policy.Rules{{Pattern: "*", Source: "mesh", Policy: policy.Policy{"durability": "fsync"}}}}}
	return f
}

func wantPreview(t *testing.T, a *Admin, act Action, want string) {
	t.Helper()
	act.Topic = "topic-1"
	if r, err := a.Preview(WithUser(t.Context(), anAdmin), act); err != nil || !strings.Contains(r.Summary, want) {
		t.Errorf("the preview of %s is %+v, %v; want %q", act.Kind, r, err, want)
	}
}

func TestEachAnswerSaysWhatANodeCannotCount(t *testing.T) {
	for want, c := range map[string]struct {
		store             api.UncountedStore
		alerts, holdsMove bool
	}{
		"topic-1/a on n2 cannot be read": {unreadableQueue, true, true},
		"journal j on n2 is closed":      {api.UncountedStore{Cause: api.StoreClosed, Journal: "j"}, true, false},
		"journal j has no leader":        {api.UncountedStore{Cause: api.StoreInElection, Journal: "j"}, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := fleetLacking(c.store).admin()
			for _, kind := range []Kind{DeleteChannel, EmptyChannel, DropWaiting} {
				wantPreview(t, a, Action{Kind: kind, Channel: "a"}, want)
			}
			s, err := a.State(t.Context())
			if err != nil || !strings.Contains(s.Uncounted.String(), want) {
				t.Fatalf("the state does not say %q: %v", want, err)
			}
			isUnreadable := func(a Alert) bool { return a.Kind == unreadableProblem && a.Grave && a.Node == "n2" }
			if slices.ContainsFunc(s.Risk().Problems, isUnreadable) != c.alerts || checkAlerts(s.Alerts()) != nil {
				t.Errorf("%s: got the alerts %v", want, s.Alerts())
			}
			if move := s.topic("topic-1").Safety.Move; (move != nil) != c.holdsMove {
				t.Errorf("%s: got the move %v", want, move)
			}
		})
	}
}

func TestAnUnreadableQueueConcernsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := fleetLacking(unreadableQueue).admin()
		wantPreview(t, a, Action{Kind: DeleteChannel, Channel: "b"}, "nothing is lost")
		s, _ := a.State(t.Context())
		if shown, _ := json.Marshal(s.only(func(string) bool { return false }).Risk()); strings.Contains(string(shown), "topic-1") {
			t.Errorf("a hidden topic shows in %s", shown)
		}
	})
}

func TestTheLastCountOfANodeIsNotComplete(t *testing.T) {
	for want, f := range map[string]*fakeFleet{
		"messages on n2 could not be counted": fleetLacking(),
		"topic-1/a on n2 cannot be read":      fleetLacking(unreadableQueue),
	} {
		synctest.Test(t, func(t *testing.T) {
			a := f.admin()
			if _, err := a.State(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			f.nodes[1].status = "dead"
			wantPreview(t, a, Action{Kind: ForgetNode, Nodes: []string{"n2"}}, want)
		})
	}
}

func TestRiskNamesTheCommandThatEndsALeftoverJournal(t *testing.T) {
	a := fleetLacking(api.UncountedStore{Cause: api.StoreNoQuorum, Journal: "j"}).patientAdmin()
	s, err := a.State(WithUser(t.Context(), anAdmin))
	if err != nil {
		t.Fatal(err)
	}
	if advice := strings.Join(s.Risk().Advice, " "); !strings.Contains(advice, "`nsqmesh journal recover --data-path=DIR j`") {
		t.Errorf("got the advice %q", advice)
	}
}

func TestTrafficIsServedBesideAnUncountedStore(t *testing.T) {
	req := httptest.NewRequestWithContext(WithUser(t.Context(), anAdmin), http.MethodGet, "/api/v1/traffic", nil)
	if traffic, err := fleetLacking(unreadableQueue).patientAdmin().showTraffic(req); err != nil || len(traffic.(*Traffic).Flows) != 2 {
		t.Errorf("got %+v, %v", traffic, err)
	}
}
