package sim

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// choiceArgs are those of the steps that act by id. ids is the most messages that they choose on each node.
const choiceArgs = queueArgs + "which=waiting|in-flight|deferred ids=N "

// choose peeks into a queue on all nodes, and takes every second message, so that each has neighbours that must
// stay. It returns their bodies, and the arguments that name them.
func (w *world) choose(s Step) (bodies, args []string) {
	route, state := "GET /topic/peek", ""
	if s.channel() != "" {
		route, state = "GET /channel/peek", strings.ReplaceAll(s.text("which", "waiting"), "-", "_")
	}
	seen := map[string]bool{} // two nodes show a relayed message
	for _, n := range w.running() {
		var peek api.Peek
		w.post(n.number, s, route, "state", state).into(&peek)
		for i := 0; i < min(len(peek.Messages), 2*s.number("ids", 1)); i += 2 {
			if m := peek.Messages[i]; !seen[m.ID] {
				seen[m.ID] = true
				bodies, args = append(bodies, string(m.Body)), append(args, "id", m.ID)
			}
		}
	}
	if seeded.Sometimes(ignoreIDs, 1) {
		args = nil
	}
	return bodies, args
}

func (w *world) dropByID(s Step) {
	if bodies, args := w.choose(s); len(bodies) > 0 {
		invariants.Sometimes("check: a drop by id spares the other messages")
		w.judged(func(m *model.Model) func(model.Outcome) { return m.DropChosen(s.topic(), s.channel(), bodies) },
			func() model.Outcome { return w.everywhere(s, about(s, "waiting/drop"), args...) })
	}
}

func (w *world) moveByID(s Step) {
	if bodies, args := w.choose(s); len(bodies) > 0 {
		invariants.Sometimes("check: a move by id spares the other messages")
		to := s.text("to", deadTopic)
		w.judged(func(m *model.Model) func(model.Outcome) { return m.MoveChosen(s.topic(), s.channel(), to, bodies) },
			func() model.Outcome { return w.everywhere(s, moveRoute(s), append(args, "to", to)...) })
	}
}

func (w *world) releaseByID(s Step) {
	if bodies, args := w.choose(s); len(bodies) > 0 {
		invariants.Sometimes("check: a release drops nothing")
		w.judged(func(m *model.Model) func(model.Outcome) { return m.Release(s.topic(), s.channel(), bodies) },
			func() model.Outcome {
				return w.everywhere(s, "POST /channel/release", append(args, "relayed", "false")...)
			})
	}
}
