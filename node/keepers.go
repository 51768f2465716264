package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/interrupted"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/receiver"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

type reportQuestion struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel"`
	queue.Reports
}

type reportAnswer struct {
	// Results has an entry for each job, or none if the node lacks the channel.
	Results []queue.Reported `json:"results"`

	// Journals names those for which the results hold.
	Journals []string `json:"journals"`

	Copies []Copy `json:"copies"`
}

type interruptQuestion struct {
	Topic   string               `json:"topic"`
	Channel string               `json:"channel"`
	Jobs    []queue.Interruption `json:"jobs"`
}

var (
	reportCall = peers.Call[reportQuestion, reportAnswer]{
		Name: "report-jobs", Question: peers.JSON[reportQuestion](maxClaimBytes), Answer: peers.JSON[reportAnswer](maxClaimBytes),
		CallOptions: peers.CallOptions{Timeout: 2 * time.Second, SkipSuspects: true},
	}
	interruptCall = peers.Call[interruptQuestion, bool]{
		Name: "interrupt-jobs", Question: peers.JSON[interruptQuestion](maxClaimBytes), Answer: peers.JSON[bool](maxClaimBytes),
		CallOptions: peers.CallOptions{Timeout: time.Second, SkipSuspects: true},
	}
)

// maxKnownKeepers limits the channels for which keepers remembers whom to ask first.
const maxKnownKeepers = 10_000

// keepers passes reports about the jobs of polling workers to the nodes that store them, and takes those of other nodes.
// It implements receiver.Keepers.
type keepers struct {
	node *Node

	interrupted *interrupted.Jobs

	// mu guards latest.
	mu sync.Mutex

	// latest has the ids of the nodes that have lately had reported jobs, by queue name.
	latest map[string][]string
}

func newKeepers(n *Node) *keepers {
	k := &keepers{node: n, latest: map[string][]string{}}
	k.interrupted = interrupted.Load(n.o.Queues.volume, n.o.Queues.dir, n.broker.Clock().Time, n.o.Log)
	reportCall.Handle(n.peers, k.takeReports)
	interruptCall.Handle(n.peers, k.takeInterruptions)
	return k
}

func (k *keepers) TakeReports() bool { return k.node.peers.AllHoldJobs() }

func (k *keepers) IsDurable(topic string) bool {
	limits := k.node.policies.For(topic)
	return limits.Durable()
}

// Report first asks the nodes that have had the channel's jobs lately, and all that have the topic only about the rest.
func (k *keepers) Report(topic, channel string, all queue.Reports) ([]queue.Reported, receiver.Reach) {
	n, name := k.node, queue.QueueName(topic, channel)
	k.mu.Lock()
	latest := k.latest[name]
	k.mu.Unlock()
	r := reporting{peers: n.peers, question: reportQuestion{topic, channel, all}, results: make([]queue.Reported, len(all.Jobs))}
	holders := n.peers.Holders(topic)
	r.ask(holders.Where(func(m peers.Member) bool { return slices.Contains(latest, m.ID) }), nil)
	if !slices.ContainsFunc(r.results, isOpen) {
		k.remember(name, r.keepers)
		return r.results, receiver.Complete
	}
	isUnknown := func(m peers.Member) bool { return m.Alive && m.Remembered } // it has just met this node, and may have any topic
	holders = append(holders, n.peers.Members().Where(isUnknown)...)
	covered := peers.Cover(context.Background(), time.Now(), func(c *peers.Coverage) bool {
		r.ask(holders, c)
		return false
	})
	k.remember(name, r.keepers)
	if (r.isChannelKnown && covered.AwaitsLeader()) || !n.isSynced() {
		askAgain(r.results)
	}
	mayHaveJobs := func(m peers.Absence) bool { return !covered.CanIgnore(m, n.policies.For(topic).Replicas) }
	switch {
	case r.isChannelKnown && len(covered.Unanswered()) == 0 && !slices.ContainsFunc(covered.Missing, mayHaveJobs):
		return r.results, receiver.Complete
	case k.isInMinority(covered.Missing):
		return r.results, receiver.Minority
	}
	return r.results, receiver.Partial
}

// isInMinority reports whether most of the members that have not stopped are down, or have just failed to answer.
func (k *keepers) isInMinority(missing peers.Missing) bool {
	running := k.node.peers.Members().Where(func(m peers.Member) bool { return !m.Left })
	if permanent := running.Permanent(); len(permanent) >= 3 { // only they can elect a new leader, wherever the sidecars are
		running = permanent
	}
	silent := running.Where(func(m peers.Member) bool {
		return !m.Alive || slices.ContainsFunc(missing, func(a peers.Absence) bool { return a.ID == m.ID })
	})
	return 2*len(silent) > len(running)
}

func (k *keepers) remember(name string, nodes []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.latest) >= maxKnownKeepers {
		clear(k.latest)
	}
	k.latest[name] = nodes
}

// reporting is the state of one Report.
type reporting struct {
	peers    *peers.Peers
	question reportQuestion
	results  []queue.Reported

	// keepers has the ids of the nodes that have applied a report.
	keepers []string

	isChannelKnown bool
}

func isOpen(result queue.Reported) bool { return result < queue.Applied }

// ask passes the reports that no node has applied yet to some members. c learns who has answered, unless it is nil.
func (r *reporting) ask(members peers.Members, c *peers.Coverage) {
	var positions []int
	q := r.question
	q.Jobs = nil
	for i, result := range r.results {
		if isOpen(result) {
			positions, q.Jobs = append(positions, i), append(q.Jobs, r.question.Jobs[i])
		}
	}
	answers, missing := reportCall.AskAll(context.Background(), r.peers, members, q)
	for _, a := range answers {
		if c != nil {
			c.Add(a.From, a.Value.Journals, a.Value.Copies)
		}
		if len(a.Value.Results) != len(positions) {
			continue
		}
		r.isChannelKnown = true
		for i, at := range positions {
			r.results[at] = max(r.results[at], a.Value.Results[i])
		}
		if !isOpen(slices.Max(a.Value.Results)) {
			r.keepers = append(r.keepers, a.From.ID)
		}
	}
	if c != nil {
		c.Missing = missing
	}
}

// takeReports handles reportCall.
func (k *keepers) takeReports(_ context.Context, q reportQuestion) (reportAnswer, error) {
	n := k.node
	if !n.isSynced() { // it has yet to recover its deliveries
		return reportAnswer{Results: slices.Repeat([]queue.Reported{queue.NotKnownYet}, len(q.Jobs))}, nil
	}
	if q.Node == n.registry.ID() {
		q.Node = ""
	}
	a := reportAnswer{Copies: n.replicasOf(q.Topic)}
	c := k.findChannel(q.Topic, q.Channel)
	if c == nil {
		return a, nil
	}
	before, wasMoving := durable.LedFor(c), k.isMoving(q.Topic)
	a.Results = c.TakeReports(q.Reports)
	if name := queue.QueueName(q.Topic, q.Channel); !q.IsFinal() {
		for i, r := range q.Jobs {
			a.Results[i] = k.interrupted.Correct(name, r, a.Results[i])
		}
	}
	a.Journals = slices.DeleteFunc(durable.LedFor(c), func(j string) bool { return !slices.Contains(before, j) })
	if wasMoving || k.isMoving(q.Topic) {
		askAgain(a.Results)
	}
	return a, nil
}

// isMoving reports whether a topic's jobs may be on their way to another node, so that neither has them in flight.
func (k *keepers) isMoving(topic string) bool {
	t := k.node.broker.FindTopic(topic)
	return t != nil && durable.Of(t).CheckShown() != nil
}

// askAgain replaces each queue.NotHere.
func askAgain(results []queue.Reported) {
	for i := range results {
		results[i] = max(results[i], queue.NotKnownYet)
	}
}

// takeInterruptions handles interruptCall, and reports whether this node has the channel.
func (k *keepers) takeInterruptions(_ context.Context, q interruptQuestion) (bool, error) {
	c := k.findChannel(q.Topic, q.Channel)
	if c == nil {
		return false, nil
	}
	c.NoteInterruptions(q.Jobs)
	if err := k.interrupted.Add(queue.QueueName(q.Topic, q.Channel), q.Jobs); err != nil {
		k.node.o.Log.Warn("failed to store interruptions; a restart may let their handlers run on", "topic", q.Topic, "channel", q.Channel, "err", err)
	}
	return true, nil
}

func (k *keepers) findChannel(topic, channel string) *queue.Channel {
	if t := k.node.broker.FindTopic(topic); t != nil {
		return t.FindChannel(channel)
	}
	return nil
}

// interrupted tells the nodes that have a topic of interruptions. One that misses this learns it from its next report.
func (h *queueHooks) interrupted(topic, channel string, all []queue.Interruption) {
	p := h.node.Load().peers
	if !p.AllHoldJobs() {
		return
	}
	for some := range slices.Chunk(all, claimsPerCall) {
		interruptCall.AskAll(context.Background(), p, p.Holders(topic), interruptQuestion{topic, channel, some})
	}
}
