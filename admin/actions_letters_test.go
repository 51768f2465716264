package admin

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestPreviewWarnsIfLettersGoToATopicThatDropsItsOldest(t *testing.T) {
	from := func(id, topic string) api.FoundMessage {
		return api.FoundMessage{ID: id, Letter: &api.Letter{Topic: topic, Channel: "a"}}
	}
	const first, second = "0000000000000001", "0000000000000002"
	both := api.Found{Messages: []api.FoundMessage{from(first, "topic-old"), from(second, "unlimited")}}
	sendBack := Action{Kind: SendBack}
	grant, _ := access.ParseGrant("manage", "dead")
	restricted, _ := access.NewAccount("vera", access.Login{Way: access.WithProxy}, access.Nobody, grant)
	for name, c := range map[string]struct {
		act   Action
		user  User
		found api.Found
		names string
	}{
		"a former sender":     {sendBack, anAdmin, both, "topic-old"},
		"its letter":          {Action{Kind: SendBack, IDs: []string{first}}, anAdmin, both, "topic-old"},
		"another letter":      {Action{Kind: SendBack, IDs: []string{second}}, anAdmin, both, ""},
		"another team's":      {sendBack, User{Principal: restricted.Principal}, both, ""},
		"too many to read":    {sendBack, anAdmin, api.Found{Next: "more"}, "topic-1"},
		"a node is not heard": {sendBack, anAdmin, api.Found{Missing: []api.Unsearched{{Node: "n2"}}}, "topic-1"},
		"a move":              {Action{Kind: MoveWaiting, To: "topic-2"}, anAdmin, both, "topic-2"},
	} {
		f := newFakeFleet(1, []byte(statsInEveryState))
		f.answers = map[string]any{"/messages/find": c.found, "/policy": policyAnswer{Rules: policy.Rules{
			{Pattern: "topic*", Policy: policy.Policy{"max-depth": "9", "when-full": "drop-oldest"}},
			{Pattern: "topic-1", Policy: policy.Policy{policy.DeadLetter: "dead"}},
		}}}
		c.act.Topic, c.act.Channel = "dead", "kept"
		r, err := f.patientAdmin().Preview(WithUser(t.Context(), c.user), c.act)
		if err != nil {
			t.Fatal(name, err)
		}
		said := r.Plan.Warnings()
		if c.act.Kind == MoveWaiting { // message move would ask about a warning
			said = r.Plan.Notes
		}
		if got := strings.Join(said, "; "); (got == "") != (c.names == "") || !strings.Contains(got, c.names) {
			t.Errorf("%s: got %+v, want a warning about %q", name, r.Plan, c.names)
		}
	}
}

func TestStateKnowsWhereASendBackRevivesJobs(t *testing.T) {
	s := MeshState{durability: &Safeties{rules: policy.Rules{{Pattern: "jobs", Policy: policy.Policy{"replace": "body"}}}}}
	if !s.HasReplace("jobs") || s.HasReplace("other") {
		t.Errorf("got %t for jobs and %t for another topic", s.HasReplace("jobs"), s.HasReplace("other"))
	}
}
