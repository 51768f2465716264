package relay

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// outlet offers a channel's waiting messages to other nodes.
type outlet struct {
	channel *queue.Channel

	// unoffered counts the subscribed nodes that have not been told that messages wait. It and the
	// other atomic fields spare Unserved the lock, which a channel's callback must not take.
	unoffered atomic.Int64

	// asked is set if offers were requested since run last looked.
	asked atomic.Bool

	// running is set while a goroutine is in run, so that there is at most one.
	running atomic.Bool

	// repeating is set while a call of repeat is scheduled.
	repeating atomic.Bool

	// repeater is the timer that calls repeat, which tells other nodes how old the backlog is by now.
	repeater *time.Timer

	// minRepeat is the shortest interval between repeated offers, in nanoseconds. Each repeat sets it
	// to half the channel's queue.Lead, the margin by which a backlog must be older than another
	// node's own to share that node's consumers.
	minRepeat atomic.Int64

	// caughtUp is set if a pull has emptied the channel since needOfHelp last looked, so the
	// subscribed nodes keep up.
	caughtUp atomic.Bool

	// mu guards the fields below, and remoteConsumer.offered. It is taken before the locks of queues.
	mu sync.Mutex

	// consumers has one element for each subscribed node. It changes only with Relay.downstreamMu
	// held as well.
	consumers []*remoteConsumer

	// wasNeedy is set if, at the last repeated offer, the backlog was old enough to compete with
	// other nodes' own messages for their consumers. One more offer then tells the nodes when that
	// has ended.
	wasNeedy bool

	// isSlowed is set if the next repeat is further away than minRepeat, so that clearOffer must
	// bring it forward.
	isSlowed bool
}

// An offer stands until the other node has room. It is repeated at intervals that follow the usual job, and grow with the backlog's age.
const (
	// firstRepeat is the interval until a repeat has read the channel's lead, which follows the usual
	// job.
	firstRepeat = 10 * time.Millisecond

	// maxRepeat is the longest interval. With a longer one, other nodes would rank backlogs by stale
	// ages. A shorter one costs frames for as long as a backlog stands.
	maxRepeat = 5 * time.Second
)

// needOfHelp returns the flag with which a channel should ask more nodes to subscribe, and how many
// have subscribed. The flag is waiting if messages find no consumer and no pull has emptied the
// channel since the last call, queueing if they queue up at consumers, and otherwise 0.
func (r *Relay) needOfHelp(c *queue.Channel) (_ channelFlags, subscribers int) {
	r.downstreamMu.Lock()
	o := r.outlets[c]
	if o != nil {
		subscribers = len(o.consumers) // the list changes only with downstreamMu held
	}
	r.downstreamMu.Unlock()
	caughtUp, queues := o != nil && o.caughtUp.Swap(false), c.Queues()
	switch unserved, _ := c.Unserved(); {
	case unserved && !caughtUp:
		return waiting, subscribers
	case queues:
		return queueing, subscribers
	}
	return 0, subscribers
}

// joinOutlet makes a channel offer its waiting messages to another node. The first such node creates the outlet.
func (r *Relay) joinOutlet(rc *remoteConsumer) {
	r.downstreamMu.Lock()
	defer r.downstreamMu.Unlock()
	o := r.outlets[rc.channel]
	if o == nil {
		o = &outlet{channel: rc.channel}
		o.repeater = time.AfterFunc(maxRepeat, o.repeat)
		o.repeater.Stop()
		o.minRepeat.Store(int64(firstRepeat))
		r.outlets[rc.channel] = o
	}
	rc.outlet = o
	o.mu.Lock()
	o.consumers = append(o.consumers, rc)
	o.unoffered.Add(1)
	o.mu.Unlock()
	o.channel.SetOutlet(o) // also checks for messages that are already waiting
}

// leaveOutlet stops offering a channel's messages to another node, and removes the outlet if no other node is left.
func (r *Relay) leaveOutlet(rc *remoteConsumer) {
	r.downstreamMu.Lock()
	defer r.downstreamMu.Unlock()
	o := rc.outlet
	o.mu.Lock()
	defer o.mu.Unlock()
	o.consumers = slices.DeleteFunc(o.consumers, func(other *remoteConsumer) bool { return other == rc })
	if !rc.offered {
		o.unoffered.Add(-1)
	}
	if len(o.consumers) == 0 {
		delete(r.outlets, rc.channel)
		o.channel.SetOutlet(nil)
	}
}

// clearOffer clears a remote consumer's offer, so that the node gets a new one when messages are waiting again.
func (o *outlet) clearOffer(rc *remoteConsumer) {
	o.mu.Lock()
	if rc.offered && slices.Contains(o.consumers, rc) {
		rc.offered = false
		o.unoffered.Add(1)
	}
	if o.isSlowed { // that backlog has ended, and the next one must not wait for its interval
		o.isSlowed = false
		o.repeatSoon()
	}
	o.mu.Unlock()
	o.offerSoon()
}

// Unserved implements queue.Outlet: messages wait, and no local consumer is ready. It offers them in the background,
// unless all subscribed nodes have an offer already.
func (o *outlet) Unserved() {
	if !o.repeating.Load() && o.repeating.CompareAndSwap(false, true) {
		o.repeatSoon()
	}
	o.offerSoon()
}

func (o *outlet) repeatSoon() { o.repeater.Reset(time.Duration(o.minRepeat.Load())) }

// offerSoon starts a goroutine, unless one runs, that tells subscribed nodes of waiting messages.
// It does nothing if all have been told, and never blocks.
func (o *outlet) offerSoon() {
	if o.unoffered.Load() == 0 || o.asked.Swap(true) {
		return
	}
	if o.running.CompareAndSwap(false, true) {
		go o.run()
	}
}

// run offers messages to other nodes for as long as the channel reports through Unserved that some wait. It checks once
// more after clearing running, so that no report is missed.
func (o *outlet) run() {
	for {
		for o.asked.Swap(false) {
			if !o.offer() {
				time.Sleep(nearHeadStart) // a consumer here is about to take them: do not ask again for each message
			}
		}
		o.running.Store(false)
		if !o.asked.Load() || !o.running.CompareAndSwap(false, true) {
			return
		}
	}
}

// offer tells subscribed nodes, nearest first, that they can pull messages for which no local consumer is ready. Busy
// local consumers, and then nearer nodes, get a short head start.
func (o *outlet) offer() (offered bool) {
	if unserved, busy := o.channel.Unserved(); unserved && busy {
		time.Sleep(busyWait)
	}
	for distance := range distances {
		if unserved, _ := o.channel.Unserved(); !unserved {
			return offered
		}
		offeredToGroup := false
		need := o.channel.Need()
		o.mu.Lock()
		for _, rc := range o.consumers {
			if !rc.offered && rc.session.distance == distance && rc.subscription.ShouldAsk() {
				offeredToGroup = o.send(rc, need) || offeredToGroup
			}
		}
		o.mu.Unlock()
		if offeredToGroup {
			offered = true
			time.Sleep(nearHeadStart)
		}
	}
	return offered
}

// offerTo tells a node that the channel has granted it messages, unless it has an offer already.
func (o *outlet) offerTo(rc *remoteConsumer) {
	need := o.channel.Need()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !rc.offered {
		o.send(rc, need)
	}
}

// send offers a node the channel's messages, and reports whether there is a stream to that node.
// need says how long the backlog has waited. o.mu is held.
func (o *outlet) send(rc *remoteConsumer, need time.Duration) bool {
	rc.nameProcesses()
	sent := rc.session.send((*stream).send, frameOffer, func(b []byte) []byte {
		return binary.AppendUvarint(binary.AppendUvarint(b, rc.number), uint64(need))
	})
	if sent && !rc.offered {
		rc.offered = true
		o.unoffered.Add(-1)
	}
	return sent
}

// repeat tells the nodes with an offer how long an old backlog has waited by now, so that they can
// share their consumers between it and their own messages. It schedules itself again for as long as
// the backlog lasts.
func (o *outlet) repeat() {
	o.repeating.Store(false) // before it looks, so that a backlog that begins meanwhile starts it again
	need := o.channel.Need()
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.consumers) == 0 {
		return
	}
	lead := o.consumers[0].subscription.Lead()
	isNeedy, minRepeat := lead.Outranks(need, 0), time.Duration(lead/2)
	o.minRepeat.Store(int64(minRepeat))
	for _, rc := range o.consumers {
		if rc.offered && (isNeedy || o.wasNeedy) {
			o.send(rc, need)
		}
	}
	o.wasNeedy, o.isSlowed = isNeedy, false
	if need > 0 && o.repeating.CompareAndSwap(false, true) {
		interval := min(max(need/4, minRepeat), maxRepeat)
		o.isSlowed = interval > minRepeat
		o.repeater.Reset(interval)
	}
}
