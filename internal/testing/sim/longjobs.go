package sim

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// A worker with answer=keep treats long jobs as the packages do. It touches them at a quarter of their timeout, tries the next
// node when one fails, ends a job that is interrupted, and repeats an answer until a node takes it.

const (
	touchPause = msgTimeout / 4
	retryPause = 500 * time.Millisecond
)

// keptJob is a long job that a worker is running.
type keptJob struct {
	polledJob
	model.Consumer
}

// afterInterruption holds the verdicts for interrupted jobs, by their numbers. The empty one stands for a worker that dies.
var afterInterruption = []model.Verdict{model.Finish, model.Fail, model.Reject, ""}

// keep touches some jobs until their work is done, and then finishes them.
func (p *poller) keep(working context.Context, jobs []polledJob) (finished bool) {
	w, end, node := p.w, time.Now().Add(p.work), p.Node
	sleep.For(working, model.HoldTime)
	w.tell(func(*model.Model) {
		for _, j := range jobs {
			j.known.ExpectHeld()
			w.kept = append(w.kept, keptJob{j, p.Consumer})
		}
	})
	forget := func(ended []polledJob) {
		w.tell(func(*model.Model) {
			w.kept = slices.DeleteFunc(w.kept, func(j keptJob) bool { return slices.Contains(ended, j.polledJob) })
		})
	}
	defer forget(jobs)
	for len(jobs) > 0 && time.Now().Before(end) && working.Err() == nil {
		pause := retryPause
		if p.try(working, &node, model.Touch, jobs) {
			pause = touchPause
		}
		var interrupted, running []polledJob
		w.tell(func(*model.Model) {
			for _, j := range jobs {
				if p.interrupted[j.receipt] {
					interrupted = append(interrupted, j)
				} else if !p.lost[j.receipt] {
					running = append(running, j)
				}
			}
		})
		forget(interrupted)
		for _, j := range interrupted {
			if v, at := afterInterruption[numberOf(j.body)%len(afterInterruption)], node; v != "" {
				p.jobs.Go(func() { p.insist(working, at, v, []polledJob{j}) })
			}
		}
		jobs = running
		sleep.For(working, pause)
	}
	forget(jobs)
	return len(jobs) > 0 && p.insist(working, node, model.Finish, jobs)
}

// insist repeats a verdict until its outcome is known, and reports whether that was before the worker's end.
func (p *poller) insist(working context.Context, node int, v model.Verdict, jobs []polledJob) bool {
	for working.Err() == nil && !p.try(working, &node, v, jobs) {
		sleep.For(working, touchPause)
	}
	return working.Err() == nil
}

// try sends a verdict to a node, and reports whether its outcome is known. After a failure, and always with at=any, it sets
// node to the next one that runs.
func (p *poller) try(working context.Context, node *int, v model.Verdict, jobs []polledJob) (known bool) {
	if conn, err := p.w.dial(working, ip(*node)+nsqdPort); err == nil {
		known = p.submitOver(conn, v, jobs)
	} else if v == model.Touch {
		p.w.tell(func(*model.Model) {
			for _, j := range jobs {
				j.known.CannotConnect()
			}
		})
	}
	p.w.tell(func(m *model.Model) {
		if running := m.Running(); len(running) > 0 && (!known || p.atAnyNode) {
			next, _ := slices.BinarySearch(running, *node+1)
			*node = running[next%len(running)]
		}
	})
	return known
}

// interrupt ends the long job of a topic that has run longest: by a cancel of its id or of a field, or by a drop. It takes
// the next of those ways if the job's body lacks what one needs.
func (w *world) interrupt(s Step) {
	var j keptJob
	w.tell(func(*model.Model) {
		if i := slices.IndexFunc(w.kept, func(j keptJob) bool { return j.Topic == s.topic() }); i >= 0 {
			j = w.kept[i]
			w.kept = slices.Delete(w.kept, i, i+1)
		}
	})
	if j.body == "" {
		return
	}
	fields, by := model.FieldsOf(j.body), s.text("by", "cancel")
	if by == "cancel" && fields.Job != "" {
		w.cancelJob(stepf("cancel node=%d topic=%s by=interrupt", s.node(), j.Topic), fields.Job)
		return
	}
	var wasRunning func()
	w.tell(func(m *model.Model) { wasRunning = m.Interrupt(j.Topic, j.body) })
	ran := false
	w.judged(func(m *model.Model) func(model.Outcome) { return m.DropChosen(j.Topic, j.Channel, []string{j.body}) }, func() model.Outcome {
		if by != "drop" && fields.ID != "" {
			var got api.Cancellation
			a := w.call(s.node(), nsqdPort, "POST /cancel", "", "topic", j.Topic, "field", "/name", "id", fields.Name, "interrupt", "true")
			ran = a.into(&got) && got.Result == model.Running
			return model.Unknown
		}
		for _, n := range w.running() {
			var got api.Affected
			a := w.call(n.number, nsqdPort, "POST /channel/waiting/drop", "", "topic", j.Topic, "channel", j.Channel, "id", j.id, "interrupt", "true")
			ran = ran || (a.into(&got) && got.Messages > 0)
		}
		return model.Unknown
	})
	if ran {
		w.tell(func(*model.Model) { wasRunning() })
	}
}

// firstKeeper is the id of the first worker of a plan that has long jobs.
const firstKeeper = 50

// keepLongJobs starts jobs that last through the faults of a plan, and adds interruptions to its moves. They get a topic of
// their own, because the other moves take jobs back. The workers have free places, so that a repeat begins at once.
func (p *planner) keepLongJobs() {
	const topic = "topic=imports"
	settings := []string{"", "", "key=topic"}
	if p.script[0].number("keys", 0) > 0 {
		settings = []string{"", "key=/key", "key=/key key-in-flight=2"}
	}
	if p.script[0].number("jobs", 0) > 0 {
		settings = []string{"unique=/job", "unique=/job", "unique=/job key=/key", "replace=/job"}
	}
	setting := pick(p, settings...)
	p.add("policy node=NODE %s %s %s {,,max-attempts=1}", topic, p.storage, setting)
	p.add("create %s", topic)
	p.add("recover")
	work := p.choose("work={30s,70s}")
	for i := range 2 {
		p.add("consume id=%d by=http node=NODE %s ready=12 answer=keep %s {,,at=any}", firstKeeper+i, topic, work)
	}
	p.add("wait for=6s")
	for range 2 {
		p.add("publish node=NODE %s count=3 by=tcp-batch", topic)
	}
	p.add("wait for=4s")
	interrupt := "interrupt node=NODE " + topic + " by={field,drop}"
	if strings.Contains(setting, "/job") {
		interrupt = "interrupt node=NODE " + topic + " by={cancel,cancel,field,drop}"
	}
	restarts := []move{(*planner).restartOne, (*planner).restartAll, (*planner).restartInTurn, (*planner).restartAllAtOnce}
	moves := []move{one(interrupt), one("publish node=NODE " + topic + " count=4"), func(p *planner) {
		p.add("%s", interrupt)
		pick(p, restarts...)(p)
	}}
	p.take(pick(p, append(restarts, moves[2], moves[2])...))
	p.moves = slices.Concat(p.moves, moves, moves)
}

// restartAllAtOnce leaves no time for a touch before the end of all nodes, and may keep them away beyond a timeout.
func (p *planner) restartAllAtOnce() {
	onEveryNode("stop node=%d " + p.blow())(p)
	p.add("wait for={1s,25s}")
	onEveryNode("start node=%d")(p)
}
