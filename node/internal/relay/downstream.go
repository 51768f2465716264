package relay

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/stack"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// pullMessages and pullBytes limit the answer to one pull. Larger frames hold up the other
	// channels of a stream, and smaller ones need more round trips.
	pullMessages = 2500
	pullBytes    = 1 << 20

	// busyWait is how long a busy local consumer gets to become ready before messages are offered.
	// With less, messages travel for no gain. With more, free consumers elsewhere wait.
	busyWait = 10 * time.Millisecond

	// diskWait is how long a pull waits for messages to come from disk. The other node asks nobody
	// else meanwhile, but a shorter wait makes it repeat empty pulls.
	diskWait = 100 * time.Millisecond

	// nearHeadStart is how much earlier nearer nodes get an offer. It keeps messages in their zone,
	// and delays those that only a far node can take.
	nearHeadStart = time.Millisecond

	// receivedDelay is how long the confirmation of answers waits for another frame to share its
	// write. The other node keeps the answers until then.
	receivedDelay = 250 * time.Millisecond

	// timeoutGrace is added to a subscription's timeout, so that the consumer's node reports a
	// timeout first. It delays the redelivery if that node is gone.
	timeoutGrace = time.Second

	// sessionLife is how long a node's answers still count after its stream broke, or it left a
	// channel. With less, more finished messages are redelivered. With more, the state of dead nodes
	// stays longer.
	sessionLife = time.Minute
)

// serve accepts the streams of nodes that want messages of this one, until ctx ends.
func (r *Relay) serve(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = r.o.Listen.Close() })()
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		conn, err := r.o.Listen.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				r.o.Log.Error("failed to accept relay stream", "err", err)
			}
			return
		}
		serving.Go(func() {
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			r.serveStream(conn)
		})
	}
}

// session holds the state for another node that gets messages from this one. It outlives a broken stream for a while, so that late answers
// still count.
type session struct {
	relay *Relay
	node  string

	// distance is how far away the node was when the session began: 0 in the same zone, 1 in the same
	// region, and 2 if it was elsewhere or unknown.
	distance int

	// upstream is the id from the node's hello. A hello with the same id resumes the session, and any
	// other replaces it.
	upstream uint64

	// tasks runs the offers and pulls that must not block their callers.
	tasks stack.Pool

	// mu guards the fields from here to expiry.
	mu sync.Mutex

	stream *stream // nil while there is none

	// consumers has the node's subscriptions by its numbers for them, also those that it has lately
	// left.
	consumers map[uint64]*remoteConsumer

	// received is the highest number of a frame of answers so far. Frames up to it are repeats, and
	// are only confirmed.
	received uint64

	// expiry ends the session sessionLife after its stream broke. A new stream stops it.
	expiry *time.Timer

	// alive is set if the node was a peer at the last change of the mesh, so that its death is
	// handled once. Relay.downstreamMu guards it.
	alive bool

	// missed is set if the node was no peer at the last periodic check. A second miss closes its
	// stream. Relay.downstreamMu guards it.
	missed bool
}

// serveStream serves a node that pulls messages from this one. The first frame is a hello, which begins or resumes that
// node's session.
func (r *Relay) serveStream(conn net.Conn) {
	stream := newStream(conn, receivedDelay)
	go stream.writeLoop()
	defer stream.close()
	var s *session
	var answers answerRun // its memory serves all frames
	err := stream.read(r.maxFrameSize(), func(kind byte, in *frame) error {
		defer recycle(in.memory)
		if s == nil {
			if kind != frameHello {
				return errFrame
			}
			upstreamID, subscriptions := in.Uint(), []uint64(nil)
			for len(in.Rest) > 0 {
				subscriptions = append(subscriptions, in.Uint())
			}
			s = r.session(r.o.Peer(conn), upstreamID, subscriptions, stream)
			return nil
		}
		s.receive(kind, &in.Reader, &answers)
		if kind == framePull {
			stream.flush() // here, where the messages are in the processor's cache
		}
		return nil
	})
	if s != nil {
		s.streamLost(stream)
		r.o.Log.Debug("relay stream ended", "node", s.node, "err", err)
	}
}

// session attaches a stream to a node's session, and returns that. The session is resumed if the node sends the same
// upstreamID as before, and replaced otherwise. subscriptions has the numbers of those that the node still wants.
func (r *Relay) session(node string, upstreamID uint64, subscriptions []uint64, stream *stream) *session {
	distance, known := r.o.Peers()[node]
	if !known {
		distance = distances - 1 // the farthest
	}
	r.downstreamMu.Lock()
	s := r.sessions[node]
	old := s
	if s == nil || s.upstream != upstreamID {
		s = &session{relay: r, node: node, distance: distance, upstream: upstreamID, consumers: map[uint64]*remoteConsumer{}}
		s.alive = known
		r.sessions[node] = s
	}
	s.mu.Lock()
	if s.stream != nil {
		s.stream.close()
	}
	s.stream = stream
	if s.expiry != nil {
		s.expiry.Stop()
	}
	consumers := maps.Clone(s.consumers)
	s.mu.Unlock()
	r.downstreamMu.Unlock()
	if old != nil && old != s {
		old.abandon() // the node has restarted
		old.end()
	}
	for number, rc := range consumers {
		if slices.Contains(subscriptions, number) {
			rc.reset()
		} else {
			rc.leave()
		}
	}
	return s
}

// closeStreamsOfDead closes the streams of nodes that were no live peers at two calls in a row. A
// machine that loses power sends no reset, and TCP takes minutes to notice. One miss is not enough,
// because a new node may open its stream before it is known here.
func (r *Relay) closeStreamsOfDead() {
	r.downstreamMu.Lock()
	defer r.downstreamMu.Unlock()
	for node, s := range r.sessions {
		_, alive := r.planner.peers[node]
		s.mu.Lock()
		if !alive && s.missed && s.stream != nil {
			s.stream.close()
		}
		s.mu.Unlock()
		s.missed = !alive
	}
}

// noteDeaths finds the nodes that gossip has just declared dead, and tells the channels that their consumers are gone.
func (r *Relay) noteDeaths() {
	r.downstreamMu.Lock()
	defer r.downstreamMu.Unlock()
	for node, s := range r.sessions {
		_, alive := r.planner.peers[node]
		if s.alive && !alive {
			go s.abandon() // it may wait for the disk
		}
		s.alive = alive
	}
}

// abandon tells the channels that the node's consumers are gone.
func (s *session) abandon() {
	s.mu.Lock()
	consumers := maps.Clone(s.consumers)
	s.mu.Unlock()
	for _, rc := range consumers {
		rc.subscription.AbandonAll()
	}
}

// streamLost handles a broken stream. The other node gets no more messages, and its session ends
// unless it reconnects within sessionLife. It leaves ephemeral channels at once, as a consumer does
// whose connection breaks.
func (s *session) streamLost(stream *stream) {
	ephemeral, others := s.detach(stream)
	for _, rc := range ephemeral {
		rc.leave()
	}
	for _, rc := range others {
		rc.subscription.Report(queue.Load{}) // so that the channel grants nothing to a node that cannot be reached
	}
}

// detach forgets a broken stream, and ends the session unless its node reconnects within sessionLife. It removes and
// returns the subscriptions to ephemeral channels, which do not wait for that, and returns the others too.
func (s *session) detach(stream *stream) (ephemeral, others []*remoteConsumer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream != stream {
		return nil, nil
	}
	for number, rc := range s.consumers {
		if rc.channel.Ephemeral() {
			ephemeral = append(ephemeral, rc)
			delete(s.consumers, number)
		} else {
			others = append(others, rc)
		}
	}
	s.stream = nil
	s.expiry = time.AfterFunc(sessionLife, func() {
		s.relay.downstreamMu.Lock()
		s.mu.Lock()
		over := s.stream == nil
		if over && s.relay.sessions[s.node] == s {
			delete(s.relay.sessions, s.node)
		}
		s.mu.Unlock()
		s.relay.downstreamMu.Unlock()
		if over {
			s.end()
		}
	})
	return ephemeral, others
}

// end leaves all channels. Messages stay in flight until their timeout, but a durable channel goes on polling for
// the answers of their consumers.
func (s *session) end() {
	s.mu.Lock()
	if s.stream != nil {
		s.stream.close()
	}
	consumers := s.consumers
	s.consumers = map[uint64]*remoteConsumer{}
	s.mu.Unlock()
	for _, rc := range consumers {
		rc.leave()
		rc.subscription.FollowClaims()
	}
}

func (s *session) consumer(number uint64) *remoteConsumer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.consumers[number]
}

// forget removes a subscription from the session, after which its answers no longer count.
func (s *session) forget(rc *remoteConsumer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.consumers[rc.number] == rc {
		delete(s.consumers, rc.number)
	}
}

// sendMethod is stream.send, stream.sendLater or stream.add, which differ in when the frame is flushed.
type sendMethod func(s *stream, kind byte, write func([]byte) []byte)

// send passes a frame to the session's stream, and reports whether there is a stream.
func (s *session) send(how sendMethod, kind byte, write func([]byte) []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream == nil {
		return false
	}
	how(s.stream, kind, write)
	return true
}

// makeRoom flushes the stream, if there is one and much waits in it. It may wait for the network.
func (s *session) makeRoom() {
	s.mu.Lock()
	stream := s.stream
	s.mu.Unlock()
	if stream != nil {
		stream.makeRoom()
	}
}

// receive handles a frame from a node that pulls messages. Its first number names a subscription, except in
// frameAnswers: those are numbered, because they are sent again after a reconnect and must count only once.
func (s *session) receive(kind byte, in *message.Reader, answers *answerRun) {
	number := in.Uint()
	switch kind {
	case frameSubscribe:
		topic, channel := strings.Clone(in.Text()), strings.Clone(in.Text())
		timeout := time.Duration(in.Uint())*time.Millisecond + timeoutGrace
		if !in.Bad {
			s.subscribe(number, topic, channel, timeout)
		}
	case frameUnsubscribe:
		if rc := s.consumer(number); rc != nil {
			rc.leave()
		}
	case frameLoad:
		if rc, load := s.consumer(number), readLoad(in); rc != nil && !in.Bad {
			rc.subscription.Report(load)
		}
	case framePull:
		n, load := int(min(in.Uint(), pullMessages)), readLoad(in)
		switch rc := s.consumer(number); {
		case rc == nil || in.Bad:
		case rc.channel.Keyed(): // its deliveries wait for the journal, which the other channels must not
			s.tasks.Go(func() { rc.pull(n, load, (*stream).send) })
		default:
			rc.pull(n, load, (*stream).add) // serveStream flushes
		}
	case frameProgress:
		if rc, p := s.consumer(number), readProgress(in); rc != nil && !in.Bad {
			rc.progressed(p)
		}
	case frameFailure:
		id, why := readFailure(in)
		if rc := s.consumer(number); rc != nil && !in.Bad {
			rc.subscription.Explain(id, why)
		}
	case frameAnswers:
		rc := s.consumer(in.Uint())
		s.mu.Lock()
		duplicate := number <= s.received
		s.received = max(s.received, number)
		s.mu.Unlock()
		for rc != nil && !duplicate && answers.read(in) {
			rc.answer(answers)
		}
		s.send((*stream).sendLater, frameReceived, appendNumber(number))
	case frameConfirm:
		s.mu.Lock()
		received := s.received
		s.mu.Unlock()
		s.send((*stream).send, frameReceived, appendNumber(received))
	}
}

var errForbidden = errors.New("the policy of the topic forbids relays")

// subscribe handles another node's subscription to a channel, and answers with frameEnd if it is refused. A repeated
// one changes the timeout. It leaves a pending pull alone, because the node waits for the answer to that.
func (s *session) subscribe(number uint64, topic, channel string, timeout time.Duration) {
	if rc := s.consumer(number); rc != nil {
		rc.subscription.SetTimeout(timeout)
		// A hello ends the subscriptions that it does not list. If it arrives late, on a connection that
		// the node has replaced, the node may still want one of them. frameEnd makes it subscribe again.
		if rc.left.Load() {
			s.send((*stream).send, frameEnd, appendNumber(number))
		}
		return
	}
	var c *queue.Channel
	err := errForbidden
	if s.relay.o.Allowed(topic) { // before Channel, or a refusal could leave a new ephemeral channel behind
		c, err = s.relay.o.Channel(topic, channel)
	}
	if err == nil {
		err = s.addConsumer(&remoteConsumer{session: s, number: number, channel: c}, timeout)
	}
	if err != nil {
		s.relay.o.Log.Debug("relay refused", "node", s.node, "topic", topic, "channel", channel, "err", err)
		s.send((*stream).send, frameEnd, appendNumber(number))
	}
}

// addConsumer subscribes rc to its channel, and registers it for offers and for the session's frames.
func (s *session) addConsumer(rc *remoteConsumer, timeout time.Duration) (err error) {
	rc.mu.Lock() // the channel may be closed at any time, and then rc leaves it
	defer rc.mu.Unlock()
	terms := queue.Terms{MsgTimeout: timeout, Remote: true, Node: rc, Distance: s.distance, Worker: "a consumer on another node"} // unless that node names it
	if rc.subscription, err = rc.channel.Subscribe(rc, terms); err != nil {
		return err
	}
	s.relay.joinOutlet(rc)
	s.mu.Lock()
	s.consumers[rc.number] = rc
	s.mu.Unlock()
	return nil
}

// remoteConsumer is the subscription of another node to one channel, on behalf of its consumers.
type remoteConsumer struct {
	session *session

	// number names the subscription in frames. The other node has chosen it.
	number uint64

	channel      *queue.Channel
	subscription *queue.Subscription

	// outlet offers the channel's waiting messages to other nodes. All their subscriptions share it.
	outlet *outlet

	// processes is the version of the list of local consumers' processes that the node was last sent.
	// A new stream resets it to 0.
	processes atomic.Uint64

	// mu guards the fields from here to batch. It is taken before the locks of queues.
	mu sleep.Mutex

	// pulled is how many messages the node's pending pull asks for, or 0 if none is pending.
	pulled int

	// since is when the other node's pending request for messages arrived. The wait for messages from
	// disk (diskWait) counts from then.
	since time.Time

	// batch is the buffer that take reuses.
	batch []message.Message

	// left is set once deliveries have stopped for good. Answers may still come. It changes with mu
	// held. subscribe reads it without mu, which a pull may hold while it waits for a journal.
	left atomic.Bool

	// offered is set while the node has an offer, and so will pull when it has room. outlet.mu guards
	// it.
	offered bool

	// reclaimed holds the deliveries that an operator has ended, until sendReclaimed. Its lock is taken
	// after those of queues.
	reclaimed struct {
		sync.Mutex
		batches [][]queue.Delivery
	}
}

// String returns the consumer name shown in lists of messages in flight.
func (rc *remoteConsumer) String() string { return "another node" }

// NodeID returns the id of the node, by which the records of attempts say where a worker was.
func (rc *remoteConsumer) NodeID() string { return rc.session.node }

// Wake implements queue.Consumer: the channel has granted the node messages. They answer its pending
// pull, or else it gets an offer.
func (rc *remoteConsumer) Wake() {
	rc.session.tasks.Go(func() {
		rc.mu.Lock()
		defer rc.mu.Unlock()
		if rc.pulled > 0 {
			rc.answerPull((*stream).send)
		} else if !rc.left.Load() {
			rc.outlet.offerTo(rc)
		}
	})
}

// Reclaimed implements queue.ReclaimWatcher. If the frame is lost, the deliveries end at that node
// with their answers or timeouts.
func (rc *remoteConsumer) Reclaimed(ended []queue.Delivery) {
	rc.reclaimed.Lock()
	rc.reclaimed.batches = append(rc.reclaimed.batches, ended)
	rc.reclaimed.Unlock()
	rc.session.tasks.Go(func() {
		rc.mu.Lock() // so that the frame does not overtake its messages
		defer rc.mu.Unlock()
		rc.sendReclaimed()
	})
}

// sendReclaimed tells the node which deliveries have ended. That must precede the next deliveries of
// those messages, which look the same if their attempts were refunded. rc.mu is held.
func (rc *remoteConsumer) sendReclaimed() {
	rc.reclaimed.Lock()
	batches := rc.reclaimed.batches
	rc.reclaimed.batches = nil
	rc.reclaimed.Unlock()
	for _, ended := range batches {
		rc.session.send((*stream).send, frameReclaimed, appendDeliveries(rc.number, ended))
	}
}

// Close implements queue.Consumer: the channel is gone.
func (rc *remoteConsumer) Close() {
	go func() {
		rc.session.send((*stream).send, frameEnd, appendNumber(rc.number))
		rc.leave()
		rc.session.forget(rc)
	}()
}

// leave stops deliveries. Answers still count for a while, because the node may hold messages.
func (rc *remoteConsumer) leave() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.left.Swap(true) {
		return
	}
	rc.session.relay.leaveOutlet(rc)
	rc.subscription.Close()
	time.AfterFunc(sessionLife, func() { rc.session.forget(rc) })
}

// reset prepares the subscription for a new stream. It forgets the node's pending request for
// messages, and what the node was told of waiting messages and local worker processes, so that both
// are sent again.
func (rc *remoteConsumer) reset() {
	rc.mu.Lock()
	rc.pulled = 0
	rc.subscription.SetReady(0)
	rc.mu.Unlock()
	rc.processes.Store(0)
	rc.outlet.clearOffer(rc)
}

// pull takes another node's request for up to n messages.
func (rc *remoteConsumer) pull(n int, load queue.Load, how sendMethod) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if n > 0 {
		rc.pulled, rc.since = n, time.Now()
		rc.subscription.Ask(n, &load)
		rc.answerPull(how)
	}
}

// retryPull answers the pending pull, if there still is one.
func (rc *remoteConsumer) retryPull() {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.pulled > 0 {
		rc.answerPull((*stream).send)
	}
}

// answerPull sends the node the messages that the channel grants it, which may be none. It waits
// briefly for messages that are on disk. rc.mu is held.
func (rc *remoteConsumer) answerPull(how sendMethod) {
	batch := rc.take()
	if len(batch) == 0 && time.Since(rc.since) < diskWait && rc.subscription.ShouldAsk() {
		time.AfterFunc(diskWait, rc.retryPull)
		return
	}
	rc.pulled = 0
	rc.subscription.SetReady(0)
	more := rc.subscription.ShouldAsk()
	rc.sendReclaimed()
	if rc.sendBatch(batch, more, how) {
		rc.session.relay.traffic.add(channelName{rc.channel.Topic(), rc.channel.Name()}, rc.session.node, 0, len(batch))
	} else {
		rc.subscription.Return(message.IDs(batch))
	}
	if seeded.Sometimes(seeded.FinishRelayed, 1) {
		rc.answer(&answerRun{outcome: queue.Finished, ids: message.IDs(batch)})
	}
	rc.subscription.Release()
	clear(batch)
	if !more {
		rc.outlet.caughtUp.Store(rc.channel.Depth() == 0)
		rc.outlet.clearOffer(rc) // after the frame, which ends the previous offer
	}
}

// sendBatch sends pulled messages, and reports whether there is a stream. It first tells the node if it must remember
// their answers for a failover, and which must be delivered alone because they may crash consumers. rc.mu is held.
func (rc *remoteConsumer) sendBatch(batch []message.Message, more bool, how sendMethod) bool {
	rc.session.makeRoom()
	if slices.ContainsFunc(batch, func(m message.Message) bool { return m.Durable() }) {
		rc.session.send((*stream).add, frameDurable, appendNumber(rc.number))
	}
	for _, id := range rc.subscription.Suspects() {
		if slices.ContainsFunc(batch, func(m message.Message) bool { return m.ID == id }) {
			rc.session.send((*stream).add, frameSuspect, func(b []byte) []byte {
				return binary.AppendUvarint(binary.AppendUvarint(b, rc.number), uint64(id))
			})
		}
	}
	return rc.session.send(how, frameMessages, func(b []byte) []byte {
		b = binary.AppendUvarint(b, rc.number)
		if more {
			b = append(b, 1)
		} else {
			b = append(b, 0)
		}
		return message.AppendRecords(b, batch)
	})
}

// take takes up to rc.pulled messages from the channel for the other node, and stops once their
// bodies reach pullBytes. The next call reuses the slice. rc.mu is held.
func (rc *remoteConsumer) take() []message.Message {
	rc.batch = slices.Grow(rc.batch, rc.pulled) // keeps its whole capacity, since the next pull may be larger
	return rc.subscription.Fill(rc.batch[:0:rc.pulled], pullBytes)
}

// answer applies answers of the other node's consumers to the messages in flight here.
func (rc *remoteConsumer) answer(a *answerRun) {
	late := func(int, error) {} // the message has timed out, and is delivered again
	switch a.outcome {
	case queue.Finished:
		rc.subscription.Finish(a.ids, late)
	case queue.Requeued:
		rc.subscription.Requeue(a.ids, a.delays, late)
	case queue.TimedOut:
		rc.subscription.TimeOut(a.ids)
	case queue.Touched:
		rc.subscription.TouchRelayed(a.ids, a.delays)
	case queue.Abandoned:
		rc.subscription.Abandon(a.ids, a.delays)
	case queue.Returned:
		rc.subscription.Return(a.ids)
	}
}
