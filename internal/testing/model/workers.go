package model

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// A channel shares its work like one queue, wherever its workers connect:
//
//   - No job is sent to a busy worker while another is idle, and no job waits on a node while a worker is idle ("idle").
//   - No node's jobs starve while the workers run younger jobs of other nodes ("starved").
//
// Both hold only in a mesh that has recovered, and for channels without limits or pauses. The other allowances are named where they apply.

const (
	// quick is the time of a job up to which a worker may get batches, because asking elsewhere would cost more than waiting.
	quick = 10 * time.Millisecond
	// introduction is the time in which all nodes learn of a new worker, or of a node that has got the channel.
	introduction = 2 * transit
	// uneven is how many times as many jobs as a worker that was idle another one may get of a batch.
	uneven = 3
	// turnsEach is how many jobs each node may send before a node whose jobs are clearly older gets a turn.
	turnsEach = 4
	// wideMesh is the number of nodes above which a node does not relay to all others.
	wideMesh = 16
)

// Worker is a consumer that runs one job at a time, in the order of their arrival, and never changes its RDY.
type Worker struct {
	Consumer
	m        *Model
	pool     *workerPool
	prefetch int
	joined   time.Duration

	// arrivals holds the jobs that it has got, of which it has answered the first answered.
	arrivals []arrival
	answered int

	// moved is when it last started a job or became idle.
	moved time.Duration

	// quick is when it last answered quickly, and failed when it last failed a job or answered too late.
	quick, failed time.Duration

	// passedOver holds when jobs went to a busy worker in this one's place, since it last got one.
	passedOver []time.Duration
}

type arrival struct {
	at, answered time.Duration
	sender       int // the node that stores the job
	msg          *message

	// takenBack is set if an operator may have ended its delivery. The node then no longer counts it, although it still runs.
	takenBack bool
}

// sharing is what the model knows of workers, and of the distances between them.
type sharing struct {
	// detour is the time that a job may take to a worker on another node.
	detour time.Duration

	// news is the time in which all nodes learn that a worker is busy or idle.
	news time.Duration

	zone  func(node int) int
	pools map[*channel]*workerPool

	// doubts holds the choices of a worker that are yet to be judged, the oldest first.
	doubts []doubt

	// misjudged is the first breach that a known misjudgement explains, or nil.
	misjudged *Breach
}

// workerPool holds the workers of a channel.
type workerPool struct {
	workers []*Worker

	// shortest is the time of the shortest job that they have run.
	shortest time.Duration

	// passed says for each node how it was overtaken since it last sent a job.
	passed map[int]overtaking

	// delivered holds for each node when its consumers got jobs.
	delivered map[int][]time.Duration

	// filtered holds for each node when its filter last left a job out.
	filtered map[int]time.Duration
}

// overtaking counts the clearly younger jobs that workers have got while those of a node waited.
type overtaking struct {
	jobs  int
	since time.Duration
}

// doubt is a job that was sent to a busy worker. It breaks the promise unless the idle worker gets its share at about the same time.
type doubt struct {
	job        *message
	sender     int
	at         time.Duration
	busy, idle *Worker
	ahead      int // jobs that the busy one had
}

// Layout tells the model how long a step between two nodes can take without a fault, with the waits for disks and processors, and in
// which zone each node is. Call it before the first Employ.
func (m *Model) Layout(step time.Duration, zone func(node int) int) {
	m.sharing = sharing{detour: 4 * step, news: 25*time.Millisecond + 6*step, zone: zone, pools: map[*channel]*workerPool{}}
}

// Employ says that a consumer which has subscribed is a worker, and sends its RDY. It needs ExpectReports and Layout.
func (m *Model) Employ(c Consumer, prefetch int) *Worker {
	m.passTime()
	ch, pools := m.topic(c.Topic).channel(c.Channel), m.sharing.pools
	if pools[ch] == nil {
		pools[ch] = &workerPool{shortest: forever, passed: map[int]overtaking{}, delivered: map[int][]time.Duration{}, filtered: map[int]time.Duration{}}
	}
	w := &Worker{Consumer: c, m: m, pool: pools[ch], prefetch: prefetch, joined: m.now(), moved: m.now()}
	w.pool.workers = append(w.pool.workers, w)
	return w
}

// Leave says that the worker wants no more jobs. It may be called again.
func (w *Worker) Leave() {
	w.m.passTime()
	w.pool.workers = slices.DeleteFunc(w.pool.workers, func(other *Worker) bool { return other == w })
}

// Got checks that a job has come to the right worker at the right time. Call it after Delivered.
func (w *Worker) Got(body string) {
	m := w.m
	m.passTime()
	got := arrival{at: m.now(), answered: forever, msg: m.messages[body]}
	if msg := m.messages[body]; msg != nil && msg.debts[w.Channel] != nil && msg.topic == m.topic(w.Topic) {
		got.sender = msg.debts[w.Channel].sender
		if m.sharesFreely(w.Consumer) && w.present() {
			w.checkChoice(msg, got.sender)
			w.checkDelay(msg, got.sender)
			w.checkTurns(msg)
		}
	}
	if w.answered == len(w.arrivals) {
		w.moved = m.now()
	}
	w.arrivals = append(w.arrivals, got)
	w.passedOver = nil
}

// Answered says that the worker has ended its oldest job, and whether it has finished it.
func (w *Worker) Answered(finished bool) {
	m := w.m
	m.passTime()
	job := &w.arrivals[w.answered]
	if !finished || m.now()-job.at > m.timeout-transit {
		w.failed = m.now()
	}
	if m.now()-w.moved <= quick {
		w.quick = m.now()
	}
	w.pool.shortest = min(w.pool.shortest, m.now()-w.moved)
	job.answered, w.moved = m.now(), m.now()
	w.answered++
}

func (w *Worker) present() bool { return slices.Contains(w.pool.workers, w) }

// sharesFreely reports whether nothing but the workers decides when and where the jobs of a channel go.
func (m *Model) sharesFreely(c Consumer) bool {
	t := m.topic(c.Topic)
	ch := t.channel(c.Channel)
	p, onePolicy := m.onlyPolicy(t)
	limited := p.keyInFlight > 1 || ch.policy.age(m) < Settle || slices.ContainsFunc(ch.policy.possible(m), func(p channelPolicy) bool {
		return p.maxInFlight > 0 || p.maxRate > 0 || p.keyInFlight > 1
	})
	paused := t.mayBePaused(m) || ch.mayBePaused(m)
	return m.hasRecovered() && onePolicy && !limited && !paused && !m.within(Settle, t.lastChange) && len(m.operatorCalls) == 0
}

// availableTo returns since when a node has had to count on the worker, or forever. A worker that has failed gets less for a while.
func (w *Worker) availableTo(node int) time.Duration {
	m := w.m
	p, _ := m.onlyPolicy(m.topic(w.Topic))
	since, hasChannel := m.topic(w.Topic).channel(w.Channel).on[node]
	unreachable := node != w.Node && (p.noRelay || len(m.up) > wideMesh)
	if !hasChannel || unreachable {
		return forever
	}
	since = max(since, w.joined) + introduction
	if w.failed > 0 {
		since = max(since, w.failed+Recovery)
	}
	return since
}

// since returns the jobs that have arrived after a time.
func (w *Worker) since(at time.Duration) []arrival {
	i := len(w.arrivals)
	for i > 0 && w.arrivals[i-1].at > at {
		i--
	}
	return w.arrivals[i:]
}

// idleAt reports whether the worker had no job at a time.
func (w *Worker) idleAt(at time.Duration) bool {
	before := len(w.arrivals) - len(w.since(at))
	return before == 0 || w.arrivals[before-1].answered <= at
}

// inFlight counts the worker's unanswered jobs that neither a timeout nor an operator may have taken back.
func (w *Worker) inFlight() (n int) {
	for _, job := range w.arrivals[w.answered:] {
		if job.at > w.m.now()-w.m.timeout+transit && !job.takenBack {
			n++
		}
	}
	return n
}

// takeBack records that an operator ends the deliveries of some jobs.
func (m *Model) takeBack(topic, channel string, jobs []*message) {
	takeBackHeld(jobs, channel)
	if pool := m.sharing.pools[m.topic(topic).channels[channel]]; pool != nil {
		for _, w := range pool.workers {
			for i, job := range w.arrivals {
				w.arrivals[i].takenBack = job.takenBack || slices.Contains(jobs, job.msg)
			}
		}
	}
}

// checkChoice raises a doubt for each worker that the sender knew to be idle, if this one is busy.
func (w *Worker) checkChoice(job *message, sender int) {
	m := w.m
	known := m.now() - m.sharing.news
	ahead := w.inFlight()
	moves := w.moved > known // otherwise the sender knows that it has a long job
	if ahead == 0 || (moves && m.within(Recovery, w.quick)) {
		return
	}
	// A short wait may be shorter than the way to another node. Two nodes may also count on the same idle worker at once, and its node
	// then has to give one of their jobs to a busy one.
	mayStay := (moves && w.pool.shortest <= m.sharing.detour/time.Duration(ahead)) || w.nodeGotFromOthers(sender, known)
	for _, other := range w.pool.workers {
		near := other.Node == w.Node || (!mayStay && m.sharing.zone(other.Node) == m.sharing.zone(w.Node))
		if other != w && near && other.idleAt(known) && other.availableTo(sender) <= known {
			m.sharing.doubts = append(m.sharing.doubts, doubt{job, sender, m.now(), w, other, ahead})
		}
	}
}

// nodeGotFromOthers reports whether a worker of this one's node has got a job from another node than the sender after a time.
func (w *Worker) nodeGotFromOthers(sender int, after time.Duration) bool {
	return slices.ContainsFunc(w.pool.workers, func(near *Worker) bool {
		return near.Node == w.Node && slices.ContainsFunc(near.since(after), func(a arrival) bool { return a.sender != sender })
	})
}

// noteDelivery records that a consumer has got a job, whether it is a worker or not.
func (s *sharing) noteDelivery(ch *channel, node int, now time.Duration) {
	if c := s.pools[ch]; c != nil {
		c.delivered[node] = append(c.delivered[node], now)
	}
}

// gotByOutsiders counts the jobs that have arrived after a time at those consumers of a node that are no workers.
func (c *workerPool) gotByOutsiders(node int, after time.Duration) int {
	earlier, _ := slices.BinarySearch(c.delivered[node], after+1)
	n := len(c.delivered[node]) - earlier
	for _, w := range c.workers {
		if w.Node == node {
			n -= len(w.since(after))
		}
	}
	return n
}

// answerTimes returns how long the worker has held each job that it had answered by a time.
func (w *Worker) answerTimes(by time.Duration) (all []time.Duration) {
	for _, a := range w.arrivals {
		if a.answered <= by {
			all = append(all, a.answered-a.at)
		}
	}
	return all
}

// slowness returns how many times as long as the pool's median even the worker's quickest answer
// had taken by a time, and at least 1. A worker that is slower than usual counts as busier, so its
// share of a batch is that much smaller. While it is idle, it must still get a job.
func (w *Worker) slowness(by time.Duration) float64 {
	own := w.answerTimes(by)
	if len(own) == 0 {
		return 1
	}
	var all []time.Duration
	for _, member := range w.pool.workers {
		all = append(all, member.answerTimes(by)...)
	}
	slices.Sort(all)
	usual := max(all[len(all)/2], quick)
	return max(float64(slices.Min(own))/float64(usual), 1)
}

// resolveDoubts judges the doubts for which all jobs of that moment have arrived.
func (m *Model) resolveDoubts() {
	for s := &m.sharing; len(s.doubts) > 0 && m.now() > s.doubts[0].at+s.news; s.doubts = s.doubts[1:] {
		d := s.doubts[0]
		if !d.idle.present() || !m.sharesFreely(d.idle.Consumer) || d.idle.failed > d.at-s.news {
			continue
		}
		invariants.Sometimes("check: an idle worker gets its share")
		got, room := len(d.idle.since(d.at-s.news)), d.idle.prefetch
		if d.idle.Node != d.busy.Node { // the sender fills the room of a node, and that node chooses among all its consumers
			room -= d.idle.pool.gotByOutsiders(d.idle.Node, d.at-s.news)
		}
		if got < room && float64(got*uneven)*d.idle.slowness(d.at) < float64(d.ahead) {
			m.reportWrongChoice(d, got, room)
		}
	}
}

// waitingSince returns since when a node has surely been able to send a job that it has not sent before, or forever.
func (m *Model) waitingSince(job *message, channel string) time.Duration {
	d := job.debts[channel]
	if d == nil || !d.exact || !job.acknowledged || !job.keepsPlace() || m.anyPolicy(job.topic, policy.homed) { // it may wait for its key
		return forever
	}
	since := job.ended
	if job.topic.lastChange > 0 {
		since = max(since, job.topic.lastChange+Settle)
	}
	if m.lastDisruption > 0 {
		since = max(since, m.lastDisruption+Recovery)
	}
	return since
}

// serves reports whether a node has no worker in its zone that it may prefer to this one.
func (w *Worker) serves(node int) bool {
	zone := w.m.sharing.zone
	return zone(w.Node) == zone(node) || !slices.ContainsFunc(w.pool.workers, func(other *Worker) bool { return zone(other.Node) == zone(node) })
}

// checkDelay checks that a job was not held back from this worker while it was idle.
func (w *Worker) checkDelay(job *message, sender int) {
	m := w.m
	if w.answered < len(w.arrivals) || job.sends[w.Channel] > 1 || !w.serves(sender) {
		return
	}
	since := max(m.waitingSince(job, w.Channel), w.availableTo(sender), w.moved)
	if since == forever {
		return
	}
	invariants.Sometimes("check: no job waits for an idle worker")
	if m.now()-since > transit+m.sharing.news {
		m.Broken("idle", "%s/%s held %s back on node %d for %v, while a worker on node %d was idle", w.Topic, w.Channel, job, sender, m.now()-since, w.Node)
	}
}

// checkTurns counts a job against each node whose oldest one has waited more than twice as long, and a second. Such a node gets turns;
// it need not come first.
func (w *Worker) checkTurns(job *message) {
	m, pool := w.m, w.pool
	allowed := turnsEach * len(m.up)
	for _, other := range pool.workers {
		allowed += other.prefetch // these may have been on their way
	}
	older := m.now() - 2*(m.now()-job.began) - time.Second
	counted := map[int]bool{}
	for _, old := range job.topic.messages {
		if old.began > older {
			break
		}
		if counted[old.node] || !m.unsent(old, w.Channel) || m.waitingSince(old, w.Channel) > older {
			continue
		}
		if counted[old.node] = true; w.availableTo(old.node) > m.now() || !w.serves(old.node) {
			continue
		}
		invariants.Sometimes("check: a node with older jobs gets turns")
		passed := pool.passed[old.node]
		if passed.jobs++; passed.jobs == 1 {
			passed.since = m.now()
		}
		if pool.passed[old.node] = passed; passed.jobs > allowed && m.now()-passed.since > transit+m.sharing.news {
			m.Broken("starved", "%s/%s has kept %s waiting on node %d for %v, and sent nothing from there while workers got %d younger jobs",
				w.Topic, w.Channel, old, old.node, m.now()-old.ended, passed.jobs)
		}
	}
}

// tookTurn records that a node has sent a job, which it may have taken over from another node.
func (s *sharing) tookTurn(c *channel, node int, job *message) {
	if pool := s.pools[c]; pool != nil {
		delete(pool.passed, node)
		delete(pool.passed, job.node)
	}
}
