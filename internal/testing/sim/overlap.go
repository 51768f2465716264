package sim

import (
	"strings"
	"time"
)

// overlapArg is the argument of the steps that only make calls. With it, the next such step begins after that time,
// whether or not the calls are answered.
const overlapArg = " overlap=D "

// take takes a step. One that cannot overlap first waits for those that do, because it may start and stop nodes.
func (w *world) take(s Step) {
	v := verbs[s.Verb]
	mayOverlap := strings.Contains(v.args, overlapArg) && s.text("crash", "") == ""
	if !mayOverlap {
		w.overlapping.Wait()
	}
	w.say("> %v", s)
	if !mayOverlap || s.text("overlap", "") == "" {
		v.take(w, s)
		w.overlapping.Wait()
		return
	}
	w.overlapping.Go(func() { v.take(w, s) })
	time.Sleep(s.duration("overlap", 0))
}

// cancelDrain cancels the drain that a step with then=go-on has begun.
func (w *world) cancelDrain(Step) {
	if w.endDrain != nil {
		w.call(w.draining, nsqdPort, "POST /drain/cancel", "")
	}
}

// drainAgain repeats the request for that drain.
func (w *world) drainAgain(Step) {
	if w.endDrain != nil {
		w.call(w.draining, nsqdPort, "POST /drain", "", "wait", "0s", "timeout", "20s", "stay", "true")
	}
}
