package relay

import (
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// pullDelay is how long a pull for quick consumers waits for more room. A longer wait lets them
	// run dry, and a shorter one makes batches small.
	pullDelay = time.Millisecond

	// idleDelay is how long an idle source stays attached. An inlet slows its channel down, but with
	// a shorter time each burst would attach again.
	idleDelay = time.Second

	// pullTimeout is how long an unanswered pull keeps other nodes from being asked. With a longer
	// one a hung node starves the consumers. With a shorter one, more messages come than they have
	// room for.
	pullTimeout = time.Second

	// maxSpent is how many buffers may wait to be recycled. Further ones are left to the garbage
	// collector.
	maxSpent = 8
)

// source gets messages of other nodes for a channel of this one.
type source struct {
	relay   *Relay
	channel *queue.Channel

	// attaching guards the fields from here to retired. It is taken before the locks of queues.
	attaching sync.Mutex

	// inlet passes messages to the channel. It is nil until an offer comes, and again once the source
	// is idle.
	inlet *queue.Inlet

	// lead is by how much another node's backlog must be older than the local one to share the local
	// consumers with it. rank refreshes it.
	lead queue.Lead

	// hasTurns is set if some other node's backlog is so old that its messages take turns with the
	// local ones. It is what the inlet was last told with GiveTurns.
	hasTurns bool

	// retired is set once the relay has dropped this source. It must not attach again, as the channel
	// may have a new one.
	retired bool

	// mu guards the fields below. The channel calls in with its own lock held, so that must not be
	// taken under mu.
	mu sync.Mutex

	// wanted is for how many relayed messages the channel has room, as of its last Want.
	wanted int

	// load is how busy the channel's consumers are, as of its last SetLoad.
	load queue.Load

	sourceNodes sourceNodes

	// pulling is the node whose answer to a pull is awaited, or nil. Only one is asked at a time.
	pulling *upstream

	// pulledAt is when the latest request for messages was sent. pullTimeout counts from then.
	pulledAt time.Time

	// overdue lists the nodes that have not answered a pull within pullTimeout. They get no other
	// until they do.
	overdue []*upstream

	// groups leads from a message's RelayTag to its source node. An element keeps its index, and is
	// reused once all its messages are answered.
	groups []messageGroup

	// spent has the buffers of fully answered groups. They wait here because a consumer may still be
	// writing a body to its connection.
	spent []*[]byte

	// unanswered counts the relayed messages that the channel holds, in all groups.
	unanswered int

	// detaching is set while a call of detach is scheduled.
	detaching bool

	// watching is set while the timer runs that checks whether a pull has timed out; see checkPull.
	watching bool

	// pullDelayed is set while a pull waits for pullDelay.
	pullDelayed bool
}

// offer names a subscription at a source node, from which messages can be pulled.
type offer struct {
	from *upstream

	// number names the subscription in the frames of that upstream.
	number uint64
}

// messageGroup stands for the messages from one node that the channel holds: those of one large
// frame, or of all small ones.
type messageGroup struct {
	offer

	// memory is the pooled buffer of the large frame, in which the bodies lie. It is nil for small
	// frames.
	memory *[]byte

	// unanswered counts the group's messages that the channel still holds.
	unanswered int
}

// Want records for how many relayed messages the consumers have room, and pulls them. It implements queue.Source.
func (s *source) Want(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wanted = n
	s.pull()
}

// SetLoad records the load of the consumers, and passes it to the source nodes that must know. It
// implements queue.LoadWatcher.
func (s *source) SetLoad(load queue.Load) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.load = load
	s.sourceNodes.tell(load, s.isPulling)
	s.detachLater()
}

// isPulling reports whether a node has yet to answer a pull. s.mu is held.
func (s *source) isPulling(node *upstream) bool {
	return s.pulling == node || slices.Contains(s.overdue, node)
}

// nextSourceNode returns the node to pull from, or nil. If the local consumers have no spare room,
// only a node counts whose backlog is old enough to take turns with the local one. s.mu is held.
func (s *source) nextSourceNode() *sourceNode { return s.sourceNodes.next(s.load.Room == 0, s.overdue) }

// pull asks for messages. While quick consumers hold more messages than they have room left, it waits a moment: one large batch costs a fraction
// of many small ones. s.mu is held.
func (s *source) pull() {
	switch {
	case s.wanted == 0 || s.pulling != nil || s.pullDelayed || s.nextSourceNode() == nil:
	case s.wanted >= s.unanswered || s.load.Pace > pullDelay/20:
		s.pullNow()
	default:
		s.pullDelayed = true
		time.AfterFunc(pullDelay, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.pullDelayed = false
			s.pullNow()
		})
	}
}

// pullNow asks the next node that has messages, one node at a time, so that no more come than are wanted. s.mu is held.
func (s *source) pullNow() {
	s.recycle()
	for s.wanted > 0 && s.pulling == nil {
		l := s.nextSourceNode()
		switch {
		case l == nil:
			return
		case l.from.pull(l.number, s.wanted, s.load):
			s.pulling, s.pulledAt, l.told = l.from, time.Now(), s.load
			s.watchPull()
		default:
			s.sourceNodes.remove(l.from)
		}
	}
}

// watchPull schedules checkPull for the pull under way. One timer serves many pulls. s.mu is held.
func (s *source) watchPull() {
	if s.pulling != nil && !s.watching {
		s.watching = true
		time.AfterFunc(pullTimeout-time.Since(s.pulledAt), s.checkPull)
	}
}

// checkPull pulls from the next node if the current pull has timed out. If the slow node sends its messages later, they
// are returned unless a consumer has room.
func (s *source) checkPull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watching = false
	if s.pulling != nil && time.Since(s.pulledAt) >= pullTimeout {
		s.pulling, s.overdue = nil, append(s.overdue, s.pulling)
		s.pull()
	}
	s.watchPull()
}

// endPull notes that a node has answered its pull or is gone, and starts the next pull. s.mu is held.
func (s *source) endPull(node *upstream) {
	if s.pulling == node {
		s.pulling = nil
	}
	s.overdue = slices.DeleteFunc(s.overdue, func(u *upstream) bool { return u == node })
	s.pull()
	s.sourceNodes.tell(s.load, s.isPulling)
	s.detachLater()
}

// offer records that another node has messages for this channel, and pulls them if consumers have room. The source
// attaches to the channel only now, because that slows the channel down.
func (s *source) offer(o offer, need time.Duration) {
	invariants.Lag()
	s.attaching.Lock()
	defer s.attaching.Unlock()
	if s.retired {
		return
	}
	if s.inlet == nil {
		inlet, err := s.channel.Attach(s)
		if err != nil {
			return // the channel is being closed
		}
		s.inlet = inlet
	}
	s.mu.Lock()
	s.sourceNodes.add(o, need)
	s.mu.Unlock()
	s.rank() // this also brings the load up to date
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pull()
}

// rank decides which other nodes' backlogs are so old that their messages take turns with the
// channel's own, and tells the channel whether any is. s.attaching is held.
func (s *source) rank() {
	waited := s.inlet.Waited()
	s.lead = s.inlet.Lead()
	s.mu.Lock()
	s.sourceNodes.rank(waited, s.lead)
	const onlyUrgent = true
	s.hasTurns = s.sourceNodes.next(onlyUrgent, s.overdue) != nil
	s.mu.Unlock()
	s.inlet.GiveTurns(s.hasTurns)
}

// receive passes pulled messages to the channel, and gives back those for which no consumer has room.
// more says that their source node has further ones. The next pull starts only afterwards, when the
// channel's demand counts these.
func (s *source) receive(o offer, batch []message.Message, memory *[]byte, more bool) {
	from := o.from
	s.attaching.Lock()
	inlet := s.inlet
	s.attaching.Unlock()
	s.mu.Lock()
	number := s.groupFor(o, memory)
	s.groups[number].unanswered += len(batch)
	s.unanswered += len(batch)
	s.mu.Unlock()
	tag := relayTag(number, from.node)
	for i := range batch {
		batch[i].SetRelayTag(tag)
	}
	taken := 0
	if len(batch) > 0 && inlet != nil {
		taken = inlet.Deliver(batch)
	}
	s.relay.traffic.add(channelName{s.channel.Topic(), s.channel.Name()}, from.node, taken, 0)
	if taken < len(batch) {
		s.Answer(returned(batch[taken:]))
	}
	s.afterPull(from, func() { s.sourceNodes.received(from, len(batch), more) })
}

// afterPull handles a node's answer to a pull, or the loss of that node. It calls change with s.mu
// held to update s.sourceNodes, decides again whose backlogs are urgent, and starts the next pull.
func (s *source) afterPull(node *upstream, change func()) {
	s.attaching.Lock()
	defer s.attaching.Unlock()
	s.mu.Lock()
	change()
	mayHaveTurns := s.hasTurns || s.sourceNodes.anyNeedy(s.lead)
	s.mu.Unlock()
	if mayHaveTurns && s.inlet != nil {
		s.rank()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endPull(node)
}

// relayTag returns the tag that a relayed message and its answers carry. The low bits are an index of
// source.groups. The high bits are a hash of the source node, by which the channel tells source nodes
// apart.
func relayTag(groupIndex int, node string) uint32 {
	return uint32(groupIndex) | crc32.ChecksumIEEE([]byte(node))<<queue.LenderShift
}

func groupIndexOf(tag uint32) uint32 { return tag % (1 << queue.LenderShift) }

// groupFor finds or makes the entry of s.groups that counts the unanswered messages of one
// subscription and buffer, and returns its index. Messages carry that index, so that their answers
// find the source node. s.mu is held.
func (s *source) groupFor(o offer, memory *[]byte) int {
	i := slices.IndexFunc(s.groups, func(l messageGroup) bool { return l.offer == o && l.memory == memory })
	if i < 0 {
		i = slices.IndexFunc(s.groups, func(l messageGroup) bool { return l.unanswered == 0 })
	}
	if i < 0 {
		i = len(s.groups)
		s.groups = append(s.groups, messageGroup{})
	}
	s.groups[i].offer, s.groups[i].memory = o, memory
	return i
}

// recycle returns the buffers of fully answered frames to the pools, unless a consumer may still read them. s.mu is
// held.
func (s *source) recycle() {
	if len(s.spent) == 0 || s.channel.Borrowed() {
		return
	}
	for _, memory := range s.spent {
		recycle(memory)
	}
	s.spent = nil
}

// Failed tells the source node of a message which worker has failed it, and why. It implements
// queue.FailureWatcher.
func (s *source) Failed(tag uint32, id message.ID, why queue.Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	group := &s.groups[groupIndexOf(tag)]
	group.from.explain(failure{group.number, id, why})
}

// Answer sends consumers' answers to the source nodes of their messages, and frees the frames whose
// messages are all answered.
func (s *source) Answer(answers []queue.Answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(answers) > 0 {
		// Each round takes the n leading answers that belong to one group.
		n, ended, allFinished := 0, 0, true
		for n < len(answers) && answers[n].Source == answers[0].Source {
			if answers[n].Outcome != queue.Touched {
				ended++
			}
			allFinished = allFinished && answers[n].Outcome == queue.Finished
			n++
		}
		group := &s.groups[groupIndexOf(answers[0].Source)]
		group.unanswered -= ended
		s.unanswered -= ended
		if group.unanswered == 0 && group.memory != nil {
			if len(s.spent) < maxSpent {
				s.spent = append(s.spent, group.memory)
			}
			group.memory = nil
		}
		l := s.sourceNodes.find(group.from)
		pullFollows := s.unanswered > 0 && s.wanted > 0 && l != nil && l.hasMessages
		run := answers[:n:n]
		if !allFinished {
			run = slices.DeleteFunc(run, func(a queue.Answer) bool { return a.Outcome == queue.Superseded })
		}
		urgent := !allFinished || !pullFollows // FINs can travel with the next pull
		group.from.answer(group.number, run, urgent)
		answers = answers[n:]
	}
	s.recycle()
	s.detachLater()
}

// upstreamLost removes the offers of a node, and pulls from another one if a pull to it was outstanding.
func (s *source) upstreamLost(node *upstream) {
	s.channel.LenderLost(relayTag(0, node.node))
	s.afterPull(node, func() { s.sourceNodes.remove(node) })
}

// has reports whether the channel still holds messages that a node has relayed here, and so owes that node answers.
func (s *source) has(node *upstream) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.groups, func(l messageGroup) bool { return l.from == node && l.unanswered > 0 })
}

// idle reports whether no relayed message is held, offered or being pulled, and no source node waits
// for the load to fall. s.mu is held.
func (s *source) idle() bool { return len(s.sourceNodes) == 0 && s.unanswered == 0 && s.pulling == nil }

// retire reports whether the source is detached, and if so prevents it from attaching again.
func (s *source) retire() bool {
	s.attaching.Lock()
	defer s.attaching.Unlock()
	s.retired = s.inlet == nil
	return s.retired
}

// detachLater schedules the source's disconnection from its channel after idleDelay, if nothing is
// being relayed. If no message is unanswered, it first forgets the nodes that have none to offer
// and know that the consumers here are idle. s.mu is held.
func (s *source) detachLater() {
	if s.unanswered == 0 { // a consumer that is free while it holds messages has more room after it has answered them
		s.sourceNodes.forgetInformed()
	}
	if s.idle() && !s.detaching {
		s.detaching = true
		time.AfterFunc(idleDelay, s.detach)
	}
}

// detach disconnects the source from its channel if it is still idle, because an attached source slows the channel
// down.
func (s *source) detach() {
	s.attaching.Lock()
	defer s.attaching.Unlock()
	s.mu.Lock()
	s.detaching = false
	idle := s.idle()
	s.mu.Unlock()
	if s.inlet == nil || !idle {
		return
	}
	s.inlet.Close()
	s.inlet, s.hasTurns = nil, false
	s.mu.Lock()
	s.wanted = 0
	s.mu.Unlock()
}
