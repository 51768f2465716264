package admin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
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
		"a node":                    func(*fakeNode) {},
		"a node without any port":   func(n *fakeNode) { n.hangs = true },
		"a sidecar":                 func(n *fakeNode) { n.sidecar = true },
		"a sidecar that only dials": func(n *fakeNode) { n.sidecar, n.hangs = true, true },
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
