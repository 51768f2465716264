package server

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

func TestPolicyChangesOnBothSidesOfASplitHold(t *testing.T) {
	t.Parallel()
	const change, remove = "/policy/change?pattern=orders", "/policy/delete?pattern=orders"
	type call struct{ path, body string }
	for name, c := range map[string]struct {
		early, late call
		restarts    bool
		want        string
	}{
		"two settings":    {call{change, `{"max-depth":7}`}, call{change, `{"max-in-flight":3}`}, false, "max-attempts=5 max-depth=7 max-in-flight=3"},
		"after a restart": {call{change, `{"max-depth":7}`}, call{change, `{"max-in-flight":3}`}, true, "max-attempts=5 max-depth=7 max-in-flight=3"},
		"an unset":        {call{change, `{"max-attempts":null}`}, call{change, `{"max-depth":7}`}, false, "max-depth=7"},
		"one setting":     {call{change, `{"max-attempts":6}`}, call{change, `{"max-attempts":5}`}, false, "max-attempts=5"},
		"an early delete": {call{remove, ""}, call{change, `{"max-depth":7}`}, false, "max-depth=7"},
		"the last unset":  {call{change, `{"max-depth":7}`}, call{change, `{"max-attempts":null}`}, false, "max-depth=7"},
		"a late delete":   {call{change, `{"max-depth":7}`}, call{remove, ""}, false, ""},
		"a conflict":      {call{change, `{"replace":"/id"}`}, call{change, `{"unique":"/id"}`}, false, "max-attempts=5 unique=/id"},
		"a home":          {call{change, `{"home":"n1"}`}, call{change, `{"max-attempts":null}`}, false, "home"},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				early, late := m.start(1), m.start(2)
				late.mustPost(change, `{"max-attempts":5}`)
				time.Sleep(time.Second)
				m.net.Split([]*simnet.Host{early.host}, []*simnet.Host{late.host})
				time.Sleep(time.Minute)
				early.mustPost(c.early.path, c.early.body)
				if c.want == "home" {
					c.want = "home=" + early.node.Policies().Of("orders")["home"]
				}
				for range 10 { // so that its logical time is ahead
					late.mustPost("/policy/set?pattern=other", `{"max-depth":1}`)
				}
				late.mustPost(c.late.path, c.late.body)
				if c.restarts {
					early.stop()
					early = m.launch(1)
				}
				m.net.Heal()
				want := func(text string) {
					t.Helper()
					time.Sleep(2 * time.Minute)
					for _, n := range []virtualNode{early, late} {
						if got := n.node.Policies().Of("orders").String(); got != text {
							t.Errorf("the policy is %q, want %q", got, text)
						}
					}
				}
				want(c.want)

				late.mustPost(change, `{"max-depth":9}`)
				late.mustPost(remove, "")
				want("") // a change that was seen is not repeated
			})
		})
	}
}
