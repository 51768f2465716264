package pages

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// withPolicies returns a node with one policy in its config file and one of the mesh. It records changes in posted.
func withPolicies(posted *[]string) fakeNode {
	took := func(req *http.Request) any {
		body, _ := io.ReadAll(req.Body)
		*posted = append(*posted, strings.TrimSpace(req.URL.Path+" "+req.URL.Query().Get("pattern")+" "+string(body)))
		return api.PolicyChange{}
	}
	return singleNode(fakeNode{
		"GET /policy": map[string]any{"rules": []map[string]any{
			{"pattern": "*", "source": "file", "policy": map[string]string{"max-depth": "99", "message-ttl": "1h"}},
			{"pattern": "ord*", "source": "mesh", "policy": map[string]string{"max-depth": "10"}},
		}},
		"POST /policy/change": took, "POST /policy/delete": took,
		"POST /policy/preview": func(req *http.Request) any {
			if body, _ := io.ReadAll(req.Body); strings.Contains(string(body), "message-ttl") {
				return api.PolicyChange{Losses: []api.PolicyLoss{{Text: "orders: 7 messages will be dropped"}}}
			}
			return api.PolicyChange{}
		},
	})
}

func TestPoliciesAreShownWithTheirSource(t *testing.T) {
	var posted []string
	node := withPolicies(&posted)
	for name, test := range map[string]struct {
		role         admin.Role
		path         string
		shows, hides []string
	}{
		"all rules": {admin.AdminRole, "/policies", []string{"2 policies", "* max-depth=99 message-ttl=1h the config file of every node 1",
			"ord* max-depth=10 the mesh 1 Change Remove", "longest delay of a publish or a requeue"}, nil},
		"a viewer is offered nothing": {admin.Viewer, "/policies", []string{"ord*"}, []string{"Change", "Set a policy"}},
		"a topic's effective policy":  {admin.Viewer, "/topics/orders", []string{"message-ttl 1h * the config file of every node", "max-depth 10 ord* the mesh"}, nil},
		"a change starts from the current values": {admin.AdminRole, "/actions/set-policy?pattern=ord*", []string{"Change the policy for ord*?",
			"Its settings now: max-depth=10", `name="was.max-depth" value="10"`, `name="set.max-depth" value="10"`, `name="set.message-ttl" value=""`}, nil},
		"a new one begins empty": {admin.AdminRole, "/actions/set-policy?pattern=new", []string{`name="set.max-depth" value=""`}, []string{"Its settings now"}},
		"choices, and what only looks like some": {admin.AdminRole, "/actions/set-policy?pattern=new&set.new-channel-from=2h&set.when-full=drop-oldest",
			[]string{`name="set.new-channel-from" value="2h"`, `<option selected>drop-oldest`}, nil},
		"a removal lists the settings": {admin.AdminRole, "/actions/delete-policy?pattern=ord*", []string{"Remove the policy for ord*?", "(now 1)", "Its settings: max-depth=10"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			text, page := read(t, site(t, node, test.role), test.path)
			for _, want := range test.shows {
				if !strings.Contains(text, want) && !strings.Contains(page, want) {
					t.Errorf("lacks %q:\n%s", want, text)
				}
			}
			for _, not := range test.hides {
				if strings.Contains(text, not) {
					t.Errorf("shows %q", not)
				}
			}
		})
	}
	if posted != nil {
		t.Errorf("viewing a page posted %q", posted)
	}
}

func TestAPatternThatMatchesNoTopicGetsANote(t *testing.T) {
	node := singleNode(fakeNode{"GET /policy": map[string]any{"rules": []map[string]any{
		{"pattern": "ordrs", "source": "mesh", "policy": map[string]string{"max-depth": "10"}},
	}}})
	if text, _ := read(t, site(t, node, admin.Viewer), "/policies"); !strings.Contains(text, "ordrs matches no topic yet") {
		t.Errorf("no note in:\n%s", text)
	}
}

func TestPolicyIsChangedWhenConfirmed(t *testing.T) {
	for name, test := range map[string]struct {
		role         admin.Role
		path, form   string
		shows, wants string
	}{
		"only filled fields of a blank form": {admin.AdminRole, "/actions/change-policy", "pattern=ord*&set.max-depth=&set.retain=+&set.when-full=drop-oldest",
			"changed for the whole mesh", `/policy/change ord* {"when-full":"drop-oldest"}`},
		"only changed fields": {admin.AdminRole, "/actions/change-policy", "pattern=ord*&was.max-depth=10&set.max-depth=&was.retain=1h&set.retain=1h",
			"changed for the whole mesh", `/policy/change ord* {"max-depth":null}`},
		"a loss is shown first": {admin.AdminRole, "/actions/change-policy", "pattern=ord*&set.message-ttl=1s", "orders: 7 messages will be dropped", ""},
		"and then accepted": {admin.AdminRole, "/actions/change-policy", "pattern=ord*&set.message-ttl=1s&consent=ord*+message-ttl%3D1s+[]",
			"changed for the whole mesh", `/policy/change ord* {"message-ttl":"1s"}`},
		"but not for another value": {admin.AdminRole, "/actions/change-policy", "pattern=ord*&set.message-ttl=2s&consent=ord*+message-ttl%3D1s+[]",
			"7 messages will be dropped", ""},
		"removed":          {admin.AdminRole, "/actions/delete-policy", "pattern=ord*", "removed for the whole mesh", "/policy/delete ord*"},
		"an invalid value": {admin.AdminRole, "/actions/set-policy", "pattern=ord*&set.max-depth=much", "must be a number", ""},
		"by an operator":   {admin.Operator, "/actions/set-policy", "pattern=ord*&set.max-depth=5", "This needs the role admin", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var posted []string
			text := send(t, site(t, withPolicies(&posted), test.role), test.path, test.form)
			if !strings.Contains(text, test.shows) {
				t.Errorf("lacks %q: %s", test.shows, text)
			}
			if got := strings.Join(posted, "\n"); got != test.wants {
				t.Errorf("posted %q, want %q", got, test.wants)
			}
		})
	}
}

func TestPatternLinksToItsTopics(t *testing.T) {
	p := &Pages{Options: admin.Options{BasePath: "/nsq"}}
	for pattern, want := range map[string]string{
		"orders": "/nsq/topics/orders", "*.eu": "/nsq/topics?q=%5E.%2A%5C.eu%24&regexp=1", "*": "/nsq/topics?q=%5E.%2A%24&regexp=1",
	} {
		if got := p.patternLink(pattern); got != want {
			t.Errorf("%s leads to %s, want %s", pattern, got, want)
		}
	}
}
