package relay

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// stage runs a workload against a system, on virtual time. All its events run on one goroutine.
type stage struct {
	*workload
	system system
	began  time.Time
	events []event     // the next one last
	calls  chan func() // from other goroutines

	done     []time.Duration // for each job, when a worker first completed it; 0 if none has
	attempts []attempt
	failures int // requeues, and in the reference also timeouts
}

type attempt struct {
	job, worker int
	began       time.Duration
	succeeds    bool
}

type event struct {
	at time.Duration
	do func()
}

// system is the mesh, or the reference that it is compared with.
type system interface {
	publish(node int, jobs []int)
	entry(p program) (node int) // at which a worker with one connection connects
	subscribe(node int, name string, deliver func(message.ID, int)) server
}

// server is the node's end of a connection.
type server interface {
	setReady(n int)
	finish(id message.ID)
	requeue(id message.ID, delay time.Duration)
	touch(id message.ID)
}

func newStage(w *workload) *stage {
	return &stage{workload: w, calls: make(chan func(), 1000), done: make([]time.Duration, len(w.jobs))}
}

func (s *stage) now() time.Duration { return time.Since(s.began) }

// after schedules an event. Those of one moment keep their order.
func (s *stage) after(delay time.Duration, do func()) {
	at := s.now() + delay
	i, _ := slices.BinarySearchFunc(s.events, at, func(e event, at time.Duration) int { return cmp.Compare(at, e.at) })
	s.events = slices.Insert(s.events, i, event{at, do})
}

// play runs the workload until the given time.
func (s *stage) play(against system, until time.Duration) {
	const setUp = 2 * time.Second // for workers and nodes to connect
	s.system, s.began = against, time.Now().Add(setUp)
	for i, p := range s.programs {
		s.after(p.present.from, (&process{stage: s, program: p, number: i}).start)
	}
	s.after(setUp, func() { s.publishFrom(0) })
	isOver := false
	s.after(setUp+until, func() { isOver = true })
	for timer := time.NewTimer(0); !isOver; {
		next := s.events[len(s.events)-1]
		if next.at <= s.now() {
			s.events = s.events[:len(s.events)-1]
			next.do()
			continue
		}
		timer.Reset(next.at - s.now())
		select {
		case call := <-s.calls:
			call()
		case <-timer.C:
		}
	}
}

// publishFrom publishes the batch that begins with a job, and schedules the next.
func (s *stage) publishFrom(first int) {
	var batch []int
	node, next := s.jobs[first].node, first
	for ; next < len(s.jobs) && s.jobs[next].published <= s.now() && s.jobs[next].node == node; next++ {
		batch = append(batch, next)
	}
	s.system.publish(node, batch)
	if next < len(s.jobs) {
		s.after(s.jobs[next].published-s.now(), func() { s.publishFrom(next) })
	}
}

// process is a running worker. As in the client libraries, messages queue in front of its handlers.
type process struct {
	*stage
	program
	number      int
	random      *rand.Rand // the same for the mesh and the reference
	connections []*connection

	queued   []task
	busy     int // handlers
	handled  int // tasks
	flushDue bool
}

// task is a delivery of a job.
type task struct {
	id  message.ID
	job int
	via *connection
}

type connection struct {
	server
	latency time.Duration

	unread    []task // go-nsq reads a connection's next message only when a handler has taken the last one
	isBlocked bool

	ready, updates         int
	lastReady, lastMessage time.Duration
}

// name returns what the process calls itself. As with the client libraries, that is the name of its host.
func (p *process) name() string { return cmp.Or(p.host, fmt.Sprint("host-of-", p.number)) }

func (p *process) start() {
	p.random = rand.New(rand.NewPCG(uint64(p.number), uint64(p.length)))
	if p.layout == lookups {
		for _, node := range p.random.Perm(p.nodes) {
			if p.reaches == nil || slices.Contains(p.reaches, node) {
				p.connect(node)
			}
		}
	} else {
		p.connect(p.system.entry(p.program))
	}
	if len(p.connections) > p.maxInFlight {
		p.after(scaled(redistributeInterval, p.random.Float64()), p.redistributeRDY)
	}
	if p.present.to < p.length {
		p.after(p.present.to-p.now(), p.leave)
	}
	if p.flush > 0 {
		p.tick()
	} else if p.batch > 0 && p.present.to < p.length { // it writes its last batch before it leaves
		p.flush = p.meanJob
		p.after(p.present.to-p.now(), p.tick)
	}
}

func (p *process) connect(node int) {
	c := &connection{latency: ms / 20, lastMessage: p.now()}
	if node != p.node {
		c.latency += p.roundTrip / 2
	}
	c.server = p.system.subscribe(node, p.name(), func(id message.ID, job int) {
		p.after(c.latency, func() {
			c.unread = append(c.unread, task{id, job, c})
			p.read(c)
			p.work()
		})
	})
	p.connections = append(p.connections, c)
	p.divideRDY()
}

// leave makes the process take no more messages. It still answers those that it has.
func (p *process) leave() {
	p.maxInFlight = 0
	for _, c := range p.connections {
		p.updateRDY(c, 0)
	}
}

// read queues the next message of a connection for the handlers. A handler that collects a batch takes each message at once.
func (p *process) read(c *connection) {
	if len(c.unread) > 0 && !c.isBlocked {
		p.queued, c.unread = append(p.queued, c.unread[0]), c.unread[1:]
		c.isBlocked = p.batch == 0
		c.lastMessage = p.now()
	}
}

func (p *process) tick() {
	p.flushDue = len(p.queued) > 0
	p.work()
	p.after(p.flush, p.tick)
}

// work gives queued jobs to the free handlers.
func (p *process) work() {
	for size := max(p.batch, 1); p.busy < p.handlers && (len(p.queued) >= size || p.flushDue); {
		n := min(size, len(p.queued))
		tasks := p.queued[:n]
		p.queued, p.flushDue = p.queued[n:], false
		p.handle(tasks)
	}
}

// handle occupies a handler with one job, or one batch.
func (p *process) handle(tasks []task) {
	began := p.now()
	succeeds := func(t task) bool { return !p.failing.covers(began) && began >= p.jobs[t.job].notBefore }
	for _, t := range tasks {
		p.attempts = append(p.attempts, attempt{t.job, p.number, began, succeeds(t)})
		t.via.isBlocked = false
		p.read(t.via)
	}
	takes := p.timeOf(p.jobs[tasks[0].job], p.program)
	if !slices.ContainsFunc(tasks, succeeds) {
		takes = min(takes, 5*ms)
	} else if p.slow.covers(began) {
		takes = max(takes, min(20*takes, scaled(p.timeout, 1.2)))
	}
	for at := p.timeout / 3; p.touches && at < takes; at += p.timeout / 3 {
		for _, t := range tasks {
			p.after(at+t.via.latency, func() { t.via.touch(t.id) })
		}
	}
	p.busy++
	p.after(takes, func() {
		for _, t := range tasks {
			p.answer(t, succeeds(t))
		}
		p.busy--
		p.work()
	})
}

func (p *process) answer(t task, succeeded bool) {
	if p.handled++; p.dropsEvery > 0 && p.handled%p.dropsEvery == 0 {
		return
	}
	if succeeded {
		p.done[t.job] = cmp.Or(p.done[t.job], p.now())
		p.after(t.via.latency, func() { t.via.finish(t.id) })
		return
	}
	p.failures++
	delay := max(p.jobs[t.job].notBefore-p.now(), p.length/30)
	p.after(t.via.latency, func() { t.via.requeue(t.id, min(delay, time.Hour)) })
}
