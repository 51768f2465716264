package sim

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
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

// firstWorker is the id of the first worker of a plan.
const firstWorker = 30

// employWorkers gives a channel slow workers while the mesh is calm.
func (p *planner) employWorkers() {
	topic, nodes := "topic="+pick(p, p.topics...), some(p, p.members(), min(2, p.nodes))
	consume := "consume id=%d node=%d serial=yes " + topic + " channel=" + pick(p, p.channels...)
	if len(nodes) == 2 && p.IntN(3) == 0 {
		p.distractWorker(consume, topic, nodes[0], nodes[1])
	} else {
		p.shareJobs(consume, topic, nodes[:1+p.IntN(len(nodes))])
	}
}

// distractWorker keeps a worker busy with the jobs of its own node, while older ones wait at another.
func (p *planner) distractWorker(consume, topic string, near, far int) {
	p.add("publish node=%d %s count={5,30} by=tcp-batch", far, topic)
	p.add("wait for={1s,10s}")
	p.add("publish node=%d %s count=10 by=tcp-batch", near, topic)
	p.add(consume+" ready={1,4} work=200ms", firstWorker, near)
	p.add("traffic node=%d %s count=40 every=150ms", near, topic)
	p.add("wait for=7s")
	p.add("close id=%d how=politely", firstWorker)
}

// shareJobs publishes uneven jobs for several workers, singly and in batches. Sometimes the workers stay for the faults.
func (p *planner) shareJobs(consume, topic string, publishers []int) {
	workers, times := 2+p.IntN(3), p.choose(" work={2ms,30ms,100ms,100ms} {,long-every=13} long={1s,3s}")
	for i := range workers {
		p.add(consume+times+" ready={1,5,20,20} {,,,,,answer=requeue every=9 delay=1s}", firstWorker+i, p.node())
	}
	p.add("wait for=6s")
	for _, node := range publishers {
		p.add("traffic node=%d %s {count=20 every=40ms,count=20 every=150ms,count=24 by=tcp-batch}", node, topic)
	}
	p.add("wait for=4s")
	for i := range pick(p, workers, workers, workers, 1) {
		p.add("close id=%d how=politely", firstWorker+i)
	}
}
