package sim

import (
	"strings"
	"testing"
)

// The backlog of these scripts takes seconds to copy.
const (
	largeBacklog = "create; wait for=8s; publish count=40 size=5000 by=tcp-batch; links bytes-per-second=50000; "

	renewByReadiness = "mesh nodes=3; policy replicas=3; " + largeBacklog + "renew after=ready"
	drainBesideALag  = "mesh nodes=3; policy replicas=3; create; wait for=8s; stop node=3; publish count=40 size=5000 by=tcp-batch; " +
		"links bytes-per-second=20000; start node=3; renew count=1 after=drain"
)

// The model judges the messages. This test adds that each signal comes, so that no script passes by doing nothing.
func TestImpatientOperatorReplacesAllDisks(t *testing.T) {
	long(t)
	for name, c := range map[string]struct {
		script   string
		replaced int
	}{
		"by readiness":        {renewByReadiness, 3},
		"by the strict check": {"mesh nodes=3; policy replicas=3 key=topic; " + largeBacklog + "renew how=power-cut", 3},
		"under new names":     {"mesh nodes=4; policy replicas=3; " + largeBacklog + "renew names=new", 4},
		"during a raise":      {"mesh nodes=3; " + largeBacklog + "policy replicas=3; renew count=1", 1},
		"by drains":           {"mesh nodes=3; policy replicas=3; " + largeBacklog + "traffic node=3 count=200 every=50ms; renew after=drain", 3},
		"beside a lag":        {drainBesideALag, 1},
		"after a discard":     {"mesh nodes=3; policy replicas=3; " + largeBacklog + "discard node=3; start node=3; renew count=1 after=drain", 1},
	} {
		t.Run(name, func(t *testing.T) {
			script, err := Parse(strings.ReplaceAll(c.script, "; ", "\n"))
			if err != nil {
				t.Fatal(err)
			}
			holdsWith(t, script, func(w *world) {
				if w.renewed != c.replaced {
					w.broken("progress", "%d machines were replaced, want %d", w.renewed, c.replaced)
				}
			})
		})
	}
}
