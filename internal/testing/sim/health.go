package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// health asks all running nodes how they are. Without complaints "nsqmesh journal status" succeeds. settled says that no owner is still to get
// its journal back, either.
func (w *world) health() (complaints []string, settled bool) {
	var all []api.Journal
	for _, n := range w.running() {
		var some api.Journals
		ready := w.call(n.number, nsqdPort, "GET /health/ready", "")
		if ready.outcome != model.OK || !w.call(n.number, nsqdPort, "GET /journals", "").into(&some) {
			return []string{fmt.Sprintf("node %d is not ready: %s", n.number, ready.text)}, false
		}
		all = append(all, some.Journals...)
	}
	settled = true
	for _, j := range api.MergeJournals(all) {
		for _, warning := range j.Warnings {
			complaints = append(complaints, fmt.Sprintf("journal %s of %q: %s", j.ID, j.Owner, warning))
		}
		settled = settled && (j.Leader == j.Owner || j.Owner == "")
	}
	return complaints, settled && len(complaints) == 0
}

// recover gives the mesh its time after faults, or less if it says that it is well. The model then takes it at its word.
func (w *world) recover(Step) {
	end := time.Now().Add(model.Recovery)
	for time.Sleep(model.Settle); time.Now().Before(end); time.Sleep(time.Second) {
		if _, settled := w.health(); settled {
			w.tell(func(m *model.Model) { m.Well() })
			return
		}
	}
}

// awaitWhole demands that every journal gets all its copies back without an operator.
func (w *world) awaitWhole(Step) {
	invariants.Sometimes("check: all journals are whole in the end")
	for began := time.Now(); ; time.Sleep(model.Settle) {
		complaints, _ := w.health()
		if len(complaints) == 0 {
			return
		}
		if time.Since(began) > patience {
			w.broken("whole", "%v after the faults: %s", patience, strings.Join(complaints, "; "))
			return
		}
	}
}

// humTopic has traffic that the model does not know. Its name is also their body.
const humTopic = "hum"

// hum keeps a node's replicated journal busy until the run ends, because a repair that works only at rest is none.
func (w *world) hum(s Step) {
	w.call(s.node(), nsqdPort, "POST /policy/set", `{"replicas":"3"}`, "pattern", humTopic)
	w.closing.Go(func() {
		for sleep.For(w.lasting, 50*time.Millisecond) {
			c, err := w.connect(w.lasting, s.node())
			if err != nil {
				continue
			}
			for c.ask([]byte(humTopic), "PUB", humTopic).outcome == model.OK && sleep.For(w.lasting, s.duration("every", 100*time.Millisecond)) {
				invariants.Sometimes("fault: a journal gets no rest")
			}
			c.Close()
		}
	})
}

// compareNodes checks two things in /stats of a mesh that has settled: all nodes have paused the same queues, and only messages in flight
// are less safe than their policy says.
func (w *world) compareNodes() {
	var settled bool
	w.tell(func(m *model.Model) { settled = m.Settled() })
	if !settled {
		return
	}
	invariants.Sometimes("check: nodes agree on pauses, and backlogs follow their policy")
	paused := map[string]bool{}
	agree := func(queue string, here bool) {
		if elsewhere, known := paused[queue]; known && elsewhere != here {
			w.broken("paused", "%s is paused on some nodes only", queue)
		}
		paused[queue] = here
	}
	for _, n := range w.running() {
		stats, _ := w.stats(n.number)
		for _, t := range stats.Topics {
			agree(t.Name, t.Paused)
			for _, c := range t.Channels {
				agree(t.Name+"/"+c.Name, c.Paused)
			}
		}
		for began := time.Now(); leftBehind(stats) != ""; stats, _ = w.stats(n.number) { // some may just have come back
			if time.Since(began) > model.Settle {
				w.broken("unsafe", "node %d does not make the backlog of %s as safe as its policy says", n.number, leftBehind(stats))
				return
			}
			time.Sleep(300 * time.Millisecond)
		}
	}
}

// leftBehind returns a topic that has less safe messages which are not in flight, if there is one.
func leftBehind(stats api.Stats) string {
	for _, t := range stats.Topics {
		left := t.LessSafe
		for _, c := range t.Channels {
			left -= c.InFlight
		}
		if left > 0 {
			return t.Name
		}
	}
	return ""
}

func (w *world) stats(node int) (stats api.Stats, answered bool) {
	answered = w.call(node, nsqdPort, "GET /stats", "", "format", "json", "include_mem", "false").into(&stats)
	return stats, answered
}
