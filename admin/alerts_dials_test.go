package admin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const closedPort = "its cluster port at 10.0.0.3:4156"

// fleetWithClosedPort returns three nodes, of which n1 cannot connect to n3.
func fleetWithClosedPort() *fakeFleet {
	f := newFakeFleet(3, encodeTopics())
	f.answers = map[string]any{"/vitals": api.Vitals{}}
	f.nodes[0].vitals = &api.Vitals{Links: &api.Links{Failing: []string{"id-n3"}, Addresses: map[string]string{"id-n3": "10.0.0.3:4156"}}}
	return f
}

func TestNodeThatCannotBeDialledIsNamedWithItsPort(t *testing.T) {
	for name, change := range map[string]func(*fakeNode){
		"a node":                  func(*fakeNode) {},
		"a node without any port": func(n *fakeNode) { n.hangs = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := fleetWithClosedPort()
			f.set(2, change)
			o := laterState(t, f.admin()).Overview()
			const want = "node n3: n1 cannot connect to " + closedPort
			if len(o.Alerts) != 1 || !o.Alerts[0].Grave || !strings.HasPrefix(o.Alerts[0].String(), want) {
				t.Errorf("%s: got the alerts %v", name, o.Alerts)
			}
			if _, err := o.Check(); !strings.HasPrefix(fmt.Sprint(err), want) {
				t.Errorf("%s: the check returns %v", name, err)
			}
			if f.nodes[2].hangs && !strings.Contains(fmt.Sprint(o.Missing), closedPort) {
				t.Errorf("%s: it is missing as %v", name, o.Missing)
			}
		})
	}
}

// severityOf says whether an overview passes both checks, only fails status --strict, or fails both.
func severityOf(o *Overview) string {
	switch _, err := o.Check(); {
	case err == nil && len(o.Alerts) == 0:
		return "nothing"
	case err == nil && !o.Alerts[0].Grave:
		return "warning"
	case err != nil && len(o.Alerts) > 0 && o.Alerts[0].Grave:
		return "problem"
	}
	return "a disagreement of the checks"
}

func TestClosedPortCountsAsFarAsItMatters(t *testing.T) {
	for name, c := range map[string]struct {
		fromSidecar, toPermanent, silent bool
		consumers, ownConsumers          int64
		depth                            int64
		policy                           policy.Policy
		want                             string
	}{
		"a sidecar without messages":               {consumers: 1, want: "warning"},
		"a sidecar whose consumers are away":       {depth: 5, want: "problem"},
		"a sidecar that holds messages back":       {consumers: 1, depth: 5, want: "problem"},
		"a silent sidecar that stores a topic":     {silent: true, consumers: 1, want: "problem"},
		"a silent sidecar that only forwards":      {silent: true, consumers: 1, policy: policy.Policy{"key": "/k"}, want: "warning"},
		"between sidecars":                         {fromSidecar: true, want: "nothing"},
		"between sidecars, with all ports":         {fromSidecar: true, silent: true, want: "nothing"},
		"a consumer is connected to both sidecars": {fromSidecar: true, consumers: 1, ownConsumers: 1, want: "nothing"},
		"from a sidecar with a consumer":           {fromSidecar: true, consumers: 1, want: "warning"},
		"from a sidecar whose consumer must wait":  {fromSidecar: true, consumers: 1, depth: 5, want: "problem"},
		"from a sidecar to a permanent node":       {fromSidecar: true, toPermanent: true, want: "problem"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := fleetWithClosedPort()
			f.answers["/policy"] = policyAnswer{Rules: policy.Rules{{Pattern: "jobs", Source: policy.Mesh, Policy: c.policy}}}
			from, to := f.nodes[0], f.nodes[2]
			from.sidecar, to.sidecar, to.hangs = c.fromSidecar, !c.toPermanent, c.silent
			from.stats = encodeTopics(api.Topic{Name: "jobs", Channels: []api.Channel{{Name: "c", ClientCount: c.consumers}}})
			to.stats = encodeTopics(api.Topic{Name: "jobs", Channels: []api.Channel{{Name: "c", Depth: c.depth, ClientCount: c.ownConsumers}}})
			o := laterState(t, f.admin()).Overview()
			if got := severityOf(o); got != c.want || (got != "nothing" && !strings.Contains(o.Alerts[0].Text, closedPort)) {
				t.Errorf("%s: got %s, want %s: %v", name, got, c.want, o.Alerts)
			}
		})
	}
}

func TestNodeThatHasLostItsAddressIsToldToRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fleetWithClosedPort()
		f.nodes[2].vitals = &api.Vitals{Links: &api.Links{LostAddress: "10.0.0.3"}}
		if _, err := laterState(t, f.admin()).Overview().Check(); !strings.Contains(fmt.Sprint(err), "10.0.0.3, so restart that node") {
			t.Errorf("the check returns %v", err)
		}
	})
}

func TestRefusedNodeFailsTheChecksUnlessItReachesAPermanentNode(t *testing.T) {
	for status, want := range map[string]string{"alive": "nothing", "left": "problem"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(3, encodeTopics())
			f.answers = map[string]any{"/vitals": api.Vitals{Links: &api.Links{RefusedBy: "10.0.0.9:4155"}}}
			f.nodes[0].sidecar, f.nodes[1].sidecar, f.nodes[2].status = true, true, status
			if o := laterState(t, f.admin()).Overview(); severityOf(o) != want {
				t.Errorf("with a permanent node that is %s: got %v, want %s", status, o.Alerts, want)
			}
		})
	}
}

func TestNodeThatIsDownHasNoAlertAboutItsPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fleetWithClosedPort()
		f.set(2, func(n *fakeNode) { n.status = "dead" })
		if got := laterState(t, f.admin()).Alerts(); len(got) != 1 || got[0].Kind != "node" {
			t.Errorf("got the alerts %v", got)
		}
	})
}

func TestChannelNamesThePortThatHoldsItBack(t *testing.T) {
	for name, c := range map[string]struct {
		consumerAt int
		atClosed   api.Channel
		want       string
	}{
		"messages wait":                    {0, api.Channel{Depth: 100}, "100 messages waiting on n3: n1 cannot connect to " + closedPort},
		"nothing waits":                    {0, api.Channel{}, ""},
		"another consumer takes them":      {0, api.Channel{Depth: 100, InFlight: 1}, ""},
		"the consumer's node can reach it": {1, api.Channel{Depth: 100}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := fleetWithClosedPort()
			for i, channel := range map[int]api.Channel{c.consumerAt: {ClientCount: 1, ReadyCount: 1}, 2: c.atClosed} {
				channel.Name = "c"
				f.nodes[i].stats = encodeTopics(api.Topic{Name: "jobs", Channels: []api.Channel{channel}})
			}
			if got := laterState(t, f.admin()).Channels[0].Why; got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}
