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

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

const (
	pullMessages  = 2500
	pullBytes     = 1 << 20
	busyPatience  = 10 * time.Millisecond  // how long a busy local consumer gets to become ready again
	diskPatience  = 100 * time.Millisecond // for messages to come from disk
	nearPatience  = time.Millisecond       // how much earlier nearer nodes get an offer
	receivedDelay = 250 * time.Millisecond // until answers are confirmed, unless the confirmation is sent along with messages
	timeoutGrace  = time.Second            // for the consumer's node to report a timeout, before the owner times the message out
	sessionLife   = time.Minute            // for a node whose stream broke to come back, and for answers of a channel that it left
)

// serve accepts streams until ctx ends.
func (r *Relay) serve(ctx context.Context) {
	defer context.AfterFunc(ctx, func() { _ = r.o.Listen.Close() })()
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		conn, err := r.o.Listen.Accept()
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				r.o.Log.Error("accept relay streams", "err", err)
			}
			return
		}
		serving.Go(func() {
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			r.converse(conn)
		})
	}
}

// session holds the state for another node that gets messages from this one. It outlives a broken stream for a while, so that late answers
// still count.
type session struct {
	relay    *Relay
	node     string
	distance int
	upstream uint64 // id

	mu       sync.Mutex
	stream   *stream
	loans    map[uint64]*loan
	received uint64 // number of the last answers
	expiry   *time.Timer
}

func (r *Relay) converse(conn net.Conn) {
	stream := newStream(conn, receivedDelay)
	go stream.write()
	defer stream.close()
	var s *session
	var answers run // its memory serves all frames
	err := stream.read(r.mostFrame(), func(kind byte, in *frame) error {
		defer recycle(in.memory)
		if s == nil {
			if kind != frameHello {
				return errFrame
			}
			id, numbers := in.Uint(), []uint64(nil)
			for len(in.Rest) > 0 {
				numbers = append(numbers, in.Uint())
			}
			s = r.session(r.o.Peer(conn), id, numbers, stream)
			return nil
		}
		s.receive(kind, &in.Reader, &answers)
		if kind == framePull {
			stream.flush() // here, where the messages are in the processor's cache
		}
		return nil
	})
	if s != nil {
		s.lost(stream)
		r.o.Log.Debug("relay stream ended", "node", s.node, "err", err)
	}
}

// session returns the session of a node: the existing one if only its stream broke, otherwise a new one. numbers lists the channels that
// the node is still subscribed to.
func (r *Relay) session(node string, upstream uint64, numbers []uint64, stream *stream) *session {
	distance, known := r.o.Peers()[node]
	if !known {
		distance = distances - 1
	}
	r.lending.Lock()
	s := r.sessions[node]
	old := s
	if s == nil || s.upstream != upstream {
		s = &session{relay: r, node: node, distance: distance, upstream: upstream, loans: map[uint64]*loan{}}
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
	loans := maps.Clone(s.loans)
	s.mu.Unlock()
	r.lending.Unlock()
	if old != nil && old != s {
		old.end()
	}
	for number, l := range loans {
		if slices.Contains(numbers, number) {
			l.reset()
		} else {
			l.leave()
		}
	}
	return s
}

// lost ends the session unless the node comes back.
func (s *session) lost(stream *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream != stream {
		return
	}
	s.stream = nil
	s.expiry = time.AfterFunc(sessionLife, func() {
		s.relay.lending.Lock()
		s.mu.Lock()
		over := s.stream == nil
		if over && s.relay.sessions[s.node] == s {
			delete(s.relay.sessions, s.node)
		}
		s.mu.Unlock()
		s.relay.lending.Unlock()
		if over {
			s.end()
		}
	})
}

// end leaves all channels. Messages in flight stay so until their timeout.
func (s *session) end() {
	s.mu.Lock()
	if s.stream != nil {
		s.stream.close()
	}
	loans := s.loans
	s.loans = map[uint64]*loan{}
	s.mu.Unlock()
	for _, l := range loans {
		l.leave()
	}
}

func (s *session) loan(number uint64) *loan {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loans[number]
}

func (s *session) forget(l *loan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loans[l.number] == l {
		delete(s.loans, l.number)
	}
}

// send passes a frame to a method of the stream, and reports whether there is a stream.
func (s *session) send(how func(*stream, byte, func([]byte) []byte), kind byte, write func([]byte) []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream == nil {
		return false
	}
	how(s.stream, kind, write)
	return true
}

func (s *session) receive(kind byte, in *message.Reader, answers *run) {
	number := in.Uint()
	switch kind {
	case frameSubscribe:
		topic, channel := strings.Clone(in.Text()), strings.Clone(in.Text())
		timeout := time.Duration(in.Uint())*time.Millisecond + timeoutGrace
		if !in.Bad {
			s.subscribe(number, topic, channel, timeout)
		}
	case frameUnsubscribe:
		if l := s.loan(number); l != nil {
			l.leave()
		}
	case framePull:
		n := in.Uint()
		if l := s.loan(number); l != nil {
			l.pull(int(min(n, pullMessages)))
		}
	case frameAnswers:
		l := s.loan(in.Uint())
		s.mu.Lock()
		again := number <= s.received
		s.received = max(s.received, number)
		s.mu.Unlock()
		for l != nil && !again && answers.read(in) {
			l.answer(answers)
		}
		s.send((*stream).sendLater, frameReceived, appendNumber(number))
	}
}

func (s *session) subscribe(number uint64, topic, channel string, timeout time.Duration) {
	if l := s.loan(number); l != nil {
		l.subscription.RaiseTimeout(timeout)
		l.reset()
		return
	}
	c, err := s.relay.o.Channel(topic, channel)
	if err == nil && !s.relay.o.Allowed(topic) {
		err = errors.New("the policy of the topic forbids relays")
	}
	if err == nil {
		err = s.lend(&loan{session: s, number: number, channel: c}, timeout)
	}
	if err != nil {
		s.relay.o.Log.Debug("relay refused", "node", s.node, "topic", topic, "channel", channel, "err", err)
		s.send((*stream).send, frameEnd, appendNumber(number))
	}
}

func (s *session) lend(l *loan, timeout time.Duration) (err error) {
	l.mu.Lock() // the channel may be closed at any time, and then the loan leaves
	defer l.mu.Unlock()
	if l.subscription, err = l.channel.Subscribe(l, queue.Terms{MsgTimeout: timeout, Remote: true}); err != nil {
		return err
	}
	s.mu.Lock()
	s.loans[l.number] = l
	s.mu.Unlock()
	s.relay.join(l)
	return nil
}

// loan is the subscription of another node to one channel, on behalf of its consumers.
type loan struct {
	session      *session
	number       uint64
	channel      *queue.Channel
	subscription *queue.Subscription

	mu      sync.Mutex        // above the locks of queues
	pulled  int               // messages that the node waits for
	since   time.Time         // when it asked for them
	batch   []message.Message // buffer of pull, reused
	left    bool
	offered bool // the node knows that messages wait; guarded by lender.mu
}

// String returns the consumer name shown in lists of messages in flight.
func (l *loan) String() string { return "another node" }

// Wake implements queue.Consumer: messages have come from disk.
func (l *loan) Wake() { go l.pull(0) }

// Close implements queue.Consumer: the channel is gone.
func (l *loan) Close() {
	go func() {
		l.session.send((*stream).send, frameEnd, appendNumber(l.number))
		l.leave()
		l.session.forget(l)
	}()
}

// leave stops deliveries. Answers still count for a while, because the node may hold messages.
func (l *loan) leave() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.left {
		return
	}
	l.left = true
	l.session.relay.leave(l)
	l.subscription.Close()
	time.AfterFunc(sessionLife, func() { l.session.forget(l) })
}

// reset cancels the pull and the offer of a stream that broke.
func (l *loan) reset() {
	l.mu.Lock()
	l.pulled = 0
	l.subscription.SetReady(0)
	l.mu.Unlock()
	l.session.relay.withdraw(l)
}

// pull sends up to n messages, or as many as were pulled before if n is 0. It gives none while a consumer here is ready, and
// waits a while for messages that are on disk.
func (l *loan) pull(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n > 0 {
		l.pulled, l.since = n, time.Now()
	}
	if l.pulled == 0 {
		return
	}
	var batch []message.Message
	more, _ := l.channel.Unserved()
	if more {
		l.subscription.SetReady(l.subscription.Stats().InFlight + l.pulled)
		batch = l.take()
		if len(batch) == 0 && l.channel.Depth() > 0 && time.Since(l.since) < diskPatience {
			time.AfterFunc(diskPatience, l.Wake)
			return
		}
	}
	l.pulled = 0
	l.subscription.SetReady(0) // also if an earlier call raised it, so that the channel does not count on it
	if more {
		more, _ = l.channel.Unserved()
	}
	how := (*stream).send
	if n > 0 {
		how = (*stream).add // converse flushes
	}
	if l.session.send(how, frameMessages, func(b []byte) []byte {
		b = binary.AppendUvarint(b, l.number)
		if more {
			b = append(b, 1)
		} else {
			b = append(b, 0)
		}
		return message.AppendRecords(b, batch)
	}) {
		l.session.relay.traffic.add(channelName{l.channel.Topic(), l.channel.Name()}, l.session.node, 0, len(batch))
	} else {
		l.subscription.Return(message.IDs(batch))
	}
	if seeded.Sometimes(seeded.FinishRelayed, 1) {
		l.answer(&run{outcome: queue.Finished, ids: message.IDs(batch)})
	}
	l.subscription.Release()
	clear(batch)
	l.batch = batch[:0]
	if !more {
		l.session.relay.withdraw(l) // after the frame, which ends the previous offer
	}
}

// take returns up to l.pulled messages, as many as are available and fit into a frame.
func (l *loan) take() []message.Message {
	batch := slices.Grow(l.batch[:0], l.pulled)[:0:l.pulled]
	for size := 0; size < pullBytes; {
		before := len(batch)
		if batch = l.subscription.Take(batch); len(batch) == before {
			break
		}
		for i := range batch[before:] {
			size += len(batch[before+i].Body)
		}
	}
	return batch
}

// answer applies a run of answers from the node's consumers.
func (l *loan) answer(a *run) {
	late := func(int, error) {} // the message has timed out, and is delivered again
	switch a.outcome {
	case queue.Finished:
		l.subscription.Finish(a.ids, late)
	case queue.Requeued, queue.TimedOut:
		l.subscription.Requeue(a.ids, a.delays, late)
	case queue.Touched:
		l.subscription.Touch(a.ids, late)
	case queue.Returned:
		l.subscription.Return(a.ids)
	}
}

// lender makes the offers of a channel.
type lender struct {
	channel *queue.Channel
	silent  atomic.Int64 // loans without an offer
	asked   atomic.Bool  // Unserved was called since run last checked
	running atomic.Bool

	mu    sync.Mutex // above the locks of queues
	loans []*loan    // nearest first
}

// join adds a loan to the channel's lender.
func (r *Relay) join(l *loan) {
	r.lending.Lock()
	defer r.lending.Unlock()
	n := r.lenders[l.channel]
	if n == nil {
		n = &lender{channel: l.channel}
		r.lenders[l.channel] = n
	}
	n.mu.Lock()
	n.loans = append(n.loans, l)
	n.silent.Add(1)
	n.mu.Unlock()
	n.channel.SetOutlet(n) // also checks for messages that are already waiting
}

// leave removes a loan, and the lender with its last one.
func (r *Relay) leave(l *loan) {
	r.lending.Lock()
	defer r.lending.Unlock()
	n := r.lenders[l.channel]
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.Index(n.loans, l); i >= 0 {
		n.loans = slices.Delete(n.loans, i, i+1)
		if !l.offered {
			n.silent.Add(-1)
		}
	}
	if len(n.loans) == 0 {
		delete(r.lenders, l.channel)
		n.channel.SetOutlet(nil)
	}
}

// withdraw clears the loan's offer, so that the node gets a new one when messages are waiting again.
func (r *Relay) withdraw(l *loan) {
	r.lending.Lock()
	n := r.lenders[l.channel]
	r.lending.Unlock()
	if n == nil {
		return
	}
	n.mu.Lock()
	if l.offered && slices.Contains(n.loans, l) {
		l.offered = false
		n.silent.Add(1)
	}
	n.mu.Unlock()
	n.Unserved()
}

// Unserved implements queue.Outlet.
func (n *lender) Unserved() {
	if n.silent.Load() == 0 || n.asked.Swap(true) {
		return
	}
	if n.running.CompareAndSwap(false, true) {
		go n.run()
	}
}

// run makes offers until no call of Unserved is pending.
func (n *lender) run() {
	for {
		for n.asked.Swap(false) {
			if !n.offer() {
				time.Sleep(nearPatience) // a consumer here is about to take them: do not ask again for each message
			}
		}
		n.running.Store(false)
		if !n.asked.Load() || !n.running.CompareAndSwap(false, true) {
			return
		}
	}
}

// offer sends offers to one group of nodes after another, nearest first, while messages are waiting and no local consumer is ready.
func (n *lender) offer() (told bool) {
	if unserved, busy := n.channel.Unserved(); unserved && busy {
		time.Sleep(busyPatience)
	}
	for distance := range distances {
		if unserved, _ := n.channel.Unserved(); !unserved {
			return told
		}
		group := false
		n.mu.Lock()
		for _, l := range n.loans {
			if !l.offered && l.session.distance == distance && l.session.send((*stream).send, frameOffer, appendNumber(l.number)) {
				l.offered, group = true, true
				n.silent.Add(-1)
			}
		}
		n.mu.Unlock()
		if group {
			told = true
			time.Sleep(nearPatience)
		}
	}
	return told
}
