package sim

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/gossip/simnet"
)

// workerArgs are the arguments of the step "consume" for slow workers. With serial=yes a consumer runs one job at a time, and the model
// judges how jobs are shared. A job whose number is a multiple of long-every takes as long as long says.
const workerArgs = " serial=yes long=D long-every=N"

// layOut tells the model how far apart the nodes are.
func (w *world) layOut() {
	mesh := w.script[0]
	step := mesh.duration("delay", simnet.DefaultLatency) + mesh.duration("lag", 0) + mesh.duration("sync", 0)
	zones := max(1, mesh.number("zones", 0))
	w.model.Layout(step, func(node int) int { return node % zones })
}

// jobTime returns how long the consumer works on the message with a number.
func (c *consumer) jobTime(number int) time.Duration {
	if c.longEvery > 0 && number%c.longEvery == 0 {
		return c.long
	}
	return c.work - c.work*time.Duration(number*7%10)/20
}

// shift runs the jobs of one connection of a serial consumer, one after the other.
type shift struct {
	w      *world
	worker *model.Worker
	last   chan struct{} // closed when the latest job has ended
}

// beginShift tells the model of a worker, which leaves as soon as ctx ends or end is called.
func (c *consumer) beginShift(ctx context.Context) (s *shift, end func()) {
	s = &shift{w: c.w, last: make(chan struct{})}
	close(s.last)
	c.w.tell(func(m *model.Model) { s.worker = m.Employ(c.Consumer, c.ready) })
	leave := func() { c.w.tell(func(*model.Model) { s.worker.Leave() }) }
	stop := context.AfterFunc(ctx, leave)
	return s, func() { stop(); leave() }
}

// enqueue returns a function that runs a job once the earlier ones have ended.
func (s *shift) enqueue(body string, job func() (finished bool)) func() {
	s.w.tell(func(*model.Model) { s.worker.Got(body) })
	before, ended := s.last, make(chan struct{})
	s.last = ended
	return func() {
		defer close(ended)
		<-before
		finished := job()
		s.w.tell(func(*model.Model) { s.worker.Answered(finished) })
	}
}
