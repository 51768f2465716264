package sim

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// changeSettings changes three settings of one policy at nearly the same time, each through the next
// node. If all nodes are up and connected, each must end with all that were acknowledged. The pattern
// matches no topic, so the model need not know the order of the changes.
func (w *world) changeSettings(s Step) {
	const pattern = "tuned"
	settings, running := []string{"max-depth", "max-attempts", "max-in-flight"}, w.running()
	if len(running) == 0 {
		return
	}
	var connected bool
	w.tell(func(m *model.Model) { connected = m.Connected() })
	value := fmt.Sprint(1 + int(time.Since(w.began).Seconds())) // no earlier step has set it
	outcomes := make([]model.Outcome, len(settings))
	var calls sync.WaitGroup
	for i, name := range settings {
		node, body := running[(s.node()+i)%len(running)].number, fmt.Sprintf("{%q:%q}", name, value)
		calls.Go(func() { outcomes[i] = w.call(node, nsqdPort, "POST /policy/change", body, "pattern", pattern).outcome })
		time.Sleep(s.duration("every", 0))
	}
	calls.Wait()
	time.Sleep(model.Settle)
	for _, n := range running {
		var got api.Policies
		if !connected || !w.call(n.number, nsqdPort, "GET /policy", "", "topic", pattern).into(&got) {
			continue
		}
		invariants.Sometimes("check: changes of different settings all hold")
		for i, name := range settings {
			holds := slices.ContainsFunc(got.Rules, func(r api.PolicyRule) bool { return r.Policy[name] == value })
			if outcomes[i] == model.OK && !holds {
				w.broken("policy", "node %d lacks the acknowledged %s=%s: %v", n.number, name, value, got.Rules)
			}
		}
	}
}
