package admin

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestKeySaysWhatHoldsIt(t *testing.T) {
	for want, k := range map[string]api.Key{
		`"a": 1 in flight`:                                          {Key: "a", InFlight: 1, Attempts: 1},
		`"a": 8 in flight, 3 attempts so far`:                       {Key: "a", InFlight: 8, Attempts: 3},
		`"a": a requeued message is due in 4 min, 1 attempt so far`: {Key: "a", DelayedMs: 250_000, Attempts: 1},
		`(no key): a deferred message is due in 1 s`:                {DelayedMs: 5},
		`"\x1b[2J\n\u202e": its next message waits for a consumer`:  {Key: "\x1b[2J\n\u202e"},
	} {
		if got := (Key{k}).Name() + ": " + (Key{k}).Holder(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestHandoverThatWaitsNeedsAttention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(3, encodeTopics(ordersWith(0)))
		f.answers = map[string]any{"/policy": policyAnswer{
			Rules: policy.Rules{{Pattern: "orders", Source: policy.File, Policy: policy.Policy{"key": "/k"}}},
			Homes: map[string]api.Home{"orders": {At: "node/id-n2", Handover: "node n3 is not available", Waits: true}},
		}}
		orders := laterState(t, f.admin()).topic("orders")
		if orders.Safety.Home.Node != "n2" || orders.Stuck != Handover || !strings.Contains(orders.Why, "n3 is not available") {
			t.Errorf("the home is %v, and the topic says %q", orders.Safety.Home, orders.Why)
		}
	})
}

func TestHomeThatIsDownNeedsAttention(t *testing.T) {
	for name, c := range map[string]struct {
		home, replicas string
		down           []string
		shown, why     string
	}{
		"a node":                     {"node/id-n2", "1", []string{"n3"}, "n2", ""},
		"a node that is down":        {"node/id-n2", "1", []string{"n2"}, "n2", "its home n2 has been dead"},
		"a node that is forgotten":   {"node/id-n9", "1", nil, "a node that is gone", "set home=auto"},
		"a journal after takeover":   {"journal3/n2", "3", []string{"n2"}, "journal n2, led by n1", ""},
		"a journal without quorum":   {"journal3/n2", "3", []string{"n2", "n3"}, "journal n2, led by no node", "its home has no quorum"},
		"a journal that has no copy": {"journal3/gone", "3", nil, "journal gone, led by no node", "set home=auto"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFakeFleet(3, encodeTopics(ordersWith(0)))
				f.answers = map[string]any{"/journals": journalsOfThree(c.down...), "/policy": policyAnswer{Rules: policy.Rules{
					{Pattern: "orders", Source: policy.Mesh, Policy: policy.Policy{"replicas": c.replicas, "key": "/k", "home": c.home}},
				}}}
				for _, node := range c.down {
					f.nodes[node[1]-'1'].status = "dead"
				}
				s := laterState(t, f.admin())
				orders := s.topic("orders")
				if got := orders.Safety.Home.String(); got != c.shown || !strings.Contains(orders.Why, c.why) || (c.why == "") != (orders.Stuck == "") {
					t.Errorf("the home is %q, and the topic says %q", got, orders.Why)
				}
				grave := 0
				for _, a := range s.Alerts() {
					grave += oneIf(a.Kind == NoHome && a.Grave && a.Topic == "orders")
				}
				if grave != oneIf(c.why != "") {
					t.Errorf("the alerts are %+v", s.Alerts())
				}
				stops := func(w string) bool {
					return strings.HasPrefix(w, "the topic orders refuses publishes") || strings.HasPrefix(w, "no quorum for the topic orders")
				}
				if r := s.Risk(); slices.ContainsFunc(r.Warnings(), stops) != (c.why != "") || (c.why != "" && len(r.Advice) == 0) {
					t.Errorf("the risk has the warnings %q and the advice %q", r.Warnings(), r.Advice)
				}
			})
		})
	}
}

func TestTopicNeedsAttentionWhileItsNodeSaysSo(t *testing.T) {
	for want, topic := range map[string]api.Topic{
		SharedIDs:   {Name: "orders", OtherBodies: 2, OtherBodiesLately: true},
		ShortWindow: {Name: "orders", OtherBodies: 2, ForgottenIDs: 3, ForgottenIDsLately: true},
		Restoring:   {Name: "orders", OtherBodies: 2, Restoring: true},
		"":          {Name: "orders", OtherBodies: 2, ForgottenIDs: 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got := laterState(t, newFakeFleet(1, encodeTopics(topic)).admin()).topic("orders"); got.Stuck != want {
				t.Errorf("the topic is %q (%s), want %q", got.Stuck, got.Why, want)
			}
		})
	}
}
