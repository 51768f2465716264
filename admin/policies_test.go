package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// withRules returns an Admin for a fleet whose nodes each answer /policy with their own rules.
func withRules(f *fakeFleet, rules ...policy.Rules) *Admin {
	a := f.patientAdmin()
	of := func(i int) []byte {
		answer := policyAnswer{Rules: rules[i]}
		b, _ := json.Marshal(answer)
		return b
	}
	own := a.Nsqd
	a.own.nsqd = inProcess(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path != "/policy" {
			own.ServeHTTP(w, req)
			return
		}
		_, _ = w.Write(of(0))
	}))
	a.http = &http.Client{Transport: policyTransport{f, func(host string) []byte {
		for i := range f.nodes {
			if host == f.address(i) && i < len(rules) {
				return of(i)
			}
		}
		return nil
	}}}
	return a
}

// policyTransport answers /policy, and passes other requests to another transport.
type policyTransport struct {
	http.RoundTripper
	policy func(host string) []byte
}

func (t policyTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	if body := t.policy(req.URL.Host); req.URL.Path == "/policy" && body != nil {
		return newResponse(http.StatusOK, body), nil
	}
	return t.RoundTripper.RoundTrip(req)
}

var (
	meshPolicy = policy.Rule{Pattern: "topic-*", Policy: policy.Policy{"max-depth": "10"}, Source: policy.Mesh}
	filePolicy = policy.Rule{Pattern: "*", Policy: policy.Policy{"max-depth": "99", "message-ttl": "1h"}, Source: policy.File}
)

func TestPoliciesSayWhichNodesHaveThem(t *testing.T) {
	a := withRules(newFakeFleet(3, fakeStats(2)), policy.Rules{filePolicy, meshPolicy}, policy.Rules{meshPolicy}) // the third does not support policies
	list, err := a.Policies(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(list.Rules)
	if want := "[{* file max-depth=99 message-ttl=1h [n1] 3 } {topic-* mesh max-depth=10 [] 2 }]"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if len(list.Missing) != 1 || list.Missing[0].Node != "n3" || len(list.Settings) != len(policy.Settings()) {
		t.Errorf("missing %v, settings %v", list.Missing, list.Settings)
	}
	topic, err := a.Topic(t.Context(), "topic-0001")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(topic.Policy), "[{message-ttl 1h * file [n1] false} {max-depth 10 topic-* mesh [] false}]"; got != want {
		t.Errorf("the effective policy is %s, want %s", got, want)
	}
}

func TestPolicyActions(t *testing.T) {
	for name, test := range map[string]struct {
		role   Role
		act    Action
		posted string // to the local lookupd; empty for no request
		err    string
	}{
		"set":                 {AdminRole, Action{Kind: SetPolicy, Pattern: "orders.*", Policy: map[string]string{"max-depth": "5"}}, `/policy/set?pattern=orders.%2A {"max-depth":"5"}`, ""},
		"change":              {AdminRole, Action{Kind: ChangePolicy, Pattern: "t", Unset: []string{"retain"}}, `/policy/change?pattern=t {"retain":null}`, ""},
		"remove":              {AdminRole, Action{Kind: DeletePolicy, Pattern: "orders.*"}, "/policy/delete?pattern=orders.%2A ", ""},
		"an operator may not": {Operator, Action{Kind: DeletePolicy, Pattern: "orders.*"}, "", "the right to manage on the whole mesh"},
		"nothing set":         {AdminRole, Action{Kind: SetPolicy, Pattern: "orders.*"}, "", "INVALID_POLICY"},
		"an invalid value":    {AdminRole, Action{Kind: SetPolicy, Pattern: "t", Policy: map[string]string{"max-depth": "much"}}, "", "INVALID_POLICY"},
		"no pattern":          {AdminRole, Action{Kind: DeletePolicy}, "", "INVALID_PATTERN"},
		"an unknown setting":  {AdminRole, Action{Kind: SetPolicy, Pattern: "t", Policy: map[string]string{"depth": "1"}}, "", "unknown setting"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeFleet(2, fakeStats(1))
			a := f.patientAdmin()
			var posted []string
			a.own.lookupd = inProcess(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				if req.Method == http.MethodPost {
					body := make([]byte, max(req.ContentLength, 0))
					_, _ = req.Body.Read(body)
					posted = append(posted, req.URL.RequestURI()+" "+string(body))
					fmt.Fprint(w, `{"before": {"max-depth": "9"}}`)
					return
				}
				f.lookup(w, req)
			}))
			r, err := a.Do(WithUser(t.Context(), User{Principal: access.Principal{Role: test.role}}), test.act)
			if test.err != "" {
				if err == nil || !strings.Contains(err.Error(), test.err) || posted != nil {
					t.Errorf("error %v, posted %q", err, posted)
				}
				return
			}
			if err != nil || !r.OK || !strings.Contains(r.Summary, "before: max-depth=9") || !slices.Equal(posted, []string{test.posted}) {
				t.Errorf("%v, %v, posted %q", err, r, posted)
			}
			if log := a.audit.latest(1); len(log) != 1 || log[0].Action.Pattern != test.act.Pattern {
				t.Errorf("the log of actions has %v", log)
			}
		})
	}
}

func TestOutdatedNodeIsReportedAndNotAsked(t *testing.T) {
	f := newFakeFleet(2, fakeStats(1))
	f.nodes[1].outdated = true
	o, _ := overview(t, f.admin())
	reported := slices.ContainsFunc(o.Alerts, func(a Alert) bool { return a.Kind == "release" && a.Node == f.nodes[1].name })
	if !reported || f.nodes[1].asked > 0 {
		t.Errorf("got the alerts %v, and it was asked %d times", o.Alerts, f.nodes[1].asked)
	}
}
