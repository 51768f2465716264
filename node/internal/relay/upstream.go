package relay

import (
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// minRetry and maxRetry bound the pause before a reconnect, which doubles with each failure.
	// Shorter ones dial a dead node more often, and longer ones notice its return later.
	minRetry = 50 * time.Millisecond
	maxRetry = 5 * time.Second

	// replyTimeout is how long a source node may owe a reply before its stream is replaced. A shorter
	// one takes a slow node for lost, and a longer one keeps a dropped connection in use.
	replyTimeout = 10 * time.Second

	// pingPeriod is how often a stream asks for a reply. It adds to the time until a dropped
	// connection is noticed, and a shorter one wakes idle nodes more often.
	pingPeriod = 4 * time.Second

	// answerLife is how long an upstream without subscriptions keeps answers for a source node that
	// is away. Beyond sessionLife they would not count there.
	answerLife = time.Minute

	// finishDelay is how long a FIN waits to share a write with the next pull. A longer wait keeps
	// messages in flight at their source node, and a shorter one costs wake-ups.
	finishDelay = 5 * time.Millisecond

	// answerTime is added to the consumers' timeout, so that a timeout here reaches the source node
	// before the message times out there as well.
	answerTime = time.Second
)

// upstream is the stream to one source node of messages. The lock order is: locks of queues,
// source.mu, upstream.mu.
type upstream struct {
	relay *Relay
	node  string

	// id is sent with each hello, and lets the source node tell a reconnect from a new upstream,
	// whose numbers start over.
	id uint64

	// distance is that of Options.Peers when the upstream was made. Nearer nodes are pulled from
	// first.
	distance int

	// mu guards the fields from here to askedAt.
	mu sync.Mutex

	stream *stream // nil while there is none

	// channels has the subscriptions, by the numbers that name them in frames.
	channels map[uint64]*subscription

	// numbers has each channel's key in channels. The key is stale if the source node has ended the
	// subscription.
	numbers map[channelName]uint64

	// lastChannel is the last number that a subscription got. None is used twice, so a late frame
	// cannot reach the wrong channel.
	lastChannel uint64

	// answers has the frames that the source node has not confirmed, oldest first. A new stream
	// repeats them.
	answers []answerFrame

	// confirmed is closed at the next confirmation of answers. It is nil while nobody waits for one.
	confirmed chan struct{}

	// failures say which workers have failed relayed messages, and why. They wait here to be sent
	// with the next frame of answers.
	failures []failure

	// answered is the number of the last frame of answers.
	answered uint64

	// lostAt is when the last stream ended, or else when the upstream was made. answerLife counts
	// from then.
	lostAt time.Time

	// askedAt is since when the source node owes a reply. It is zero if it owes none.
	askedAt time.Time

	// cancel ends run.
	cancel context.CancelFunc

	// batch is the buffer that receive reuses. Only the goroutine of run touches it.
	batch []message.Message
}

// subscription is a local channel's subscription at one source node.
type subscription struct {
	name   channelName
	source *source

	// timeout is the message timeout that the source node is asked for: the longest of the local
	// consumers, plus answerTime.
	timeout time.Duration

	// consumers is the number of local consumers, as it is reported to the source node.
	consumers int

	// processes lists the worker processes that consume the channel at the source node, so that the
	// local channel can recognize workers that are connected to both nodes. Only receive uses it.
	processes []queue.Process
}

// answerFrame is a frame of answers, which is kept until the source node confirms it.
type answerFrame struct {
	// number counts the upstream's frames of answers from 1, so that a repeat counts only once.
	// channel is the number of the subscription.
	number, channel uint64

	answers []queue.Answer

	// failures say which worker has failed messages, and why. They are sent before the frame each time.
	failures []failure
}

func newUpstream(r *Relay, node string, distance int, cancel context.CancelFunc) *upstream {
	now := time.Now()
	return &upstream{
		relay: r, node: node, id: uint64(now.UnixNano()), distance: distance,
		channels: map[uint64]*subscription{}, numbers: map[channelName]uint64{}, lostAt: now, cancel: cancel,
	}
}

// run keeps a stream to the source node open until ctx ends, and reconnects with backoff.
func (u *upstream) run(ctx context.Context) {
	defer u.cancel()
	for retry := minRetry; ctx.Err() == nil; {
		began := time.Now()
		err := u.runStream(ctx)
		u.relay.o.Log.Debug("relay stream ended", "node", u.node, "err", err)
		if time.Since(began) > time.Second {
			retry = minRetry
		}
		sleep.For(ctx, retry)
		retry = min(2*retry, maxRetry)
	}
}

// runStream connects to the source node, repeats all subscriptions and unconfirmed answers, and reads
// until the stream ends.
func (u *upstream) runStream(ctx context.Context) error {
	conn, err := u.relay.o.Dial(ctx, u.node)
	if err != nil {
		return err
	}
	s := newStream(conn, finishDelay)
	go s.writeLoop()
	defer s.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go u.closeWhenSilent(ctx, s)
	u.mu.Lock()
	s.send(frameHello, func(b []byte) []byte {
		b = binary.AppendUvarint(b, u.id)
		for number := range u.channels {
			b = binary.AppendUvarint(b, number)
		}
		return b
	})
	for number, sub := range u.channels {
		sub.send(s, number)
	}
	for _, f := range u.answers {
		f.addFailures(s)
		s.send(frameAnswers, f.append)
	}
	u.stream = s
	if len(u.answers) > 0 {
		u.askedAt = time.Now()
	}
	u.mu.Unlock()
	err = s.read(u.relay.maxFrameSize(), u.receive)
	u.mu.Lock()
	u.stream, u.lostAt, u.askedAt = nil, time.Now(), time.Time{}
	subscriptions := maps.Clone(u.channels)
	u.mu.Unlock()
	for _, sub := range subscriptions {
		sub.source.upstreamLost(u)
	}
	return err
}

// maxFrameSize returns the size limit of a frame of messages: the bytes of one pull, and ample room
// for one message more. It allows for a message of at least 32 MiB, because the source node may
// accept larger ones than this node does.
func (r *Relay) maxFrameSize() int64 { return pullBytes + 2*max(r.o.MaxMsgSize, 32<<20) }

// send asks the source node of messages for the subscription. Later frames refer to it by number.
func (sub *subscription) send(s *stream, number uint64) {
	s.send(frameSubscribe, func(b []byte) []byte {
		b = binary.AppendUvarint(b, number)
		b = message.AppendText(message.AppendText(b, sub.name.topic), sub.name.channel)
		return binary.AppendUvarint(b, uint64(sub.timeout.Milliseconds()))
	})
	sub.sendConsumers(s, number)
}

// sendConsumers tells the source node how many consumers the channel has here, and reports them all
// as free. If they are not, the reply to that node's next offer has the true load.
func (sub *subscription) sendConsumers(s *stream, number uint64) {
	sendLoad(s, number, queue.Load{Room: pullMessages, Consumers: sub.consumers, Free: sub.consumers, Ahead: 1})
}

func sendLoad(s *stream, number uint64, load queue.Load) {
	s.send(frameLoad, func(b []byte) []byte { return appendLoad(binary.AppendUvarint(b, number), load) })
}

func (f *answerFrame) append(b []byte) []byte {
	return appendAnswers(binary.AppendUvarint(binary.AppendUvarint(b, f.number), f.channel), f.answers)
}

// addFailures queues the frames that say which worker has failed messages and why. They must precede the
// answers in f, which end those deliveries.
func (f *answerFrame) addFailures(s *stream) {
	for i := range f.failures {
		s.add(frameFailure, f.failures[i].append)
	}
}

func appendNumber(number uint64) func([]byte) []byte {
	return func(b []byte) []byte { return binary.AppendUvarint(b, number) }
}

// subscribe makes a channel want messages from this source node. If it does already, its timeout and
// the number of its consumers can change.
func (u *upstream) subscribe(wanted subscription) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch sub := u.channels[u.numbers[wanted.name]]; {
	case sub == nil:
		u.lastChannel++
		u.numbers[wanted.name], u.channels[u.lastChannel] = u.lastChannel, new(wanted)
	case wanted.timeout != sub.timeout:
		sub.timeout, sub.consumers = wanted.timeout, wanted.consumers
	default:
		if wanted.consumers != sub.consumers && u.stream != nil {
			wanted.sendConsumers(u.stream, u.numbers[wanted.name])
		}
		sub.consumers = wanted.consumers
		return
	}
	if u.stream != nil {
		wanted.send(u.stream, u.numbers[wanted.name])
	}
}

// unsubscribe ends the subscription of a channel, unless the source node has ended it.
func (u *upstream) unsubscribe(name channelName) {
	u.mu.Lock()
	number := u.numbers[name]
	sub := u.channels[number]
	delete(u.numbers, name)
	delete(u.channels, number)
	if sub != nil && u.stream != nil {
		u.stream.send(frameUnsubscribe, appendNumber(number))
	}
	u.mu.Unlock()
	if sub != nil {
		sub.source.upstreamLost(u)
	}
}

// unneeded reports whether no channel wants messages of this source node, and all answers to it are
// confirmed or have waited too long for a reconnect.
func (u *upstream) unneeded() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.channels) == 0 && (len(u.answers) == 0 || (u.stream == nil && time.Since(u.lostAt) > answerLife))
}

// closeWhenSilent closes a stream once its source node has owed a reply for replyTimeout, or when ctx
// is done. A connection that a firewall has dropped reports no error for minutes.
func (u *upstream) closeWhenSilent(ctx context.Context, s *stream) {
	defer s.close()
	for left := replyTimeout; left > 0 && sleep.For(ctx, min(left, sleep.ToTick(pingPeriod))); {
		left = replyTimeout - u.ping(s)
	}
}

// ping asks the source node for a reply unless it owes one, and returns for how long it has owed it.
func (u *upstream) ping(s *stream) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stream != s {
		return 0
	}
	if u.askedAt.IsZero() {
		s.send(frameAnswers, new(answerFrame).append) // a source node confirms frame 0 as a duplicate, which has no effect
		u.expectReply()
	}
	return time.Since(u.askedAt)
}

// expectReply records that a reply from the source node is outstanding. u.mu is held.
func (u *upstream) expectReply() {
	if u.askedAt.IsZero() {
		u.askedAt = time.Now()
	}
}

// receive handles a frame from the node whose messages are relayed here. Its first number names a subscription or, in
// frameReceived, the last frame of answers that need not be sent again.
func (u *upstream) receive(kind byte, r *frame) error {
	number := r.Uint()
	u.mu.Lock()
	switch kind {
	case frameOffer, frameProcesses, frameProgress, frameReclaimed:
		// The source node sends these unasked, so they do not show that our frames reach it.
	default:
		u.askedAt = time.Time{}
	}
	if kind == frameReceived {
		u.answers = slices.DeleteFunc(u.answers, func(f answerFrame) bool { return f.number <= number })
		if u.confirmed != nil {
			close(u.confirmed)
			u.confirmed = nil
		}
	}
	sub := u.channels[number]
	if kind == frameEnd {
		delete(u.channels, number)
	}
	u.mu.Unlock()
	if sub == nil { // the subscription has ended
		if kind == frameMessages {
			r.Uint() // whether there are more
			const urgent = true
			u.answer(number, returned(r.Records(nil)), urgent)
		}
		return nil
	}
	switch kind {
	case frameProcesses:
		sub.processes = readProcesses(&r.Reader)
	case frameProgress:
		if p := readProgress(&r.Reader); !r.Bad {
			queue.SiblingsOf(sub.source.channel).NoteProgress(p)
		}
	case frameOffer:
		queue.SiblingsOf(sub.source.channel).Set(sub.processes)
		need := min(r.Uint(), math.MaxInt64)
		sub.source.offer(offer{u, number}, time.Duration(need))
	case frameDurable:
		sub.source.channel.RememberRelayed()
	case frameSuspect:
		sub.source.channel.Isolate(message.ID(r.Uint()))
	case frameMessages:
		more := r.Uint() != 0
		u.batch = r.Records(u.batch[:0])
		sub.source.receive(offer{u, number}, u.batch, r.memory, more)
		clear(u.batch)
	case frameReclaimed:
		if ended := readDeliveries(&r.Reader); !r.Bad {
			sub.source.channel.ForgetRelayed(ended)
		}
	case frameEnd:
		sub.source.upstreamLost(u)
		u.relay.retryLater(sub.name)
	}
	return nil
}

// returned builds the answers that give a relayed batch back to its source node undelivered.
func returned(batch []message.Message) []queue.Answer {
	answers := make([]queue.Answer, len(batch))
	for i := range batch {
		answers[i] = queue.Answer{ID: batch[i].ID, Outcome: queue.Returned, Source: batch[i].RelayTag()}
	}
	return answers
}

// pull asks the source node for up to n messages of the subscription with this number, and tells it
// the consumers' load. It returns false, and sends nothing, if there is no stream or the
// subscription has ended, because no answer would reach the caller then.
func (u *upstream) pull(number uint64, n int, load queue.Load) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stream == nil || u.channels[number] == nil {
		return false
	}
	u.expectReply()
	u.stream.send(framePull, func(b []byte) []byte {
		return appendLoad(binary.AppendUvarint(binary.AppendUvarint(b, number), uint64(n)), load)
	})
	return true
}

// report sends the load of a channel's consumers, if there is a stream.
func (u *upstream) report(number uint64, load queue.Load) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stream != nil {
		sendLoad(u.stream, number, load)
	}
}

// explain keeps a failure for the next answers, so that it is sent again with them if the stream breaks.
func (u *upstream) explain(f failure) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.failures = append(u.failures, f)
}

// answer sends consumers' answers, such as FINs, to the source node of the messages, and keeps them
// until it confirms them. Unless urgent, they may wait for the next pull. Without a stream they wait
// for the reconnect.
func (u *upstream) answer(number uint64, answers []queue.Answer, urgent bool) {
	if len(answers) == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sendAnswers(number, answers, urgent)
}

// sendAnswers is answer with u.mu held, and also sends a frame without answers.
func (u *upstream) sendAnswers(number uint64, answers []queue.Answer, urgent bool) {
	u.answered++
	f := answerFrame{u.answered, number, answers, u.failures}
	u.answers, u.failures = append(u.answers, f), nil
	if u.stream == nil {
		return
	}
	u.expectReply()
	f.addFailures(u.stream)
	if urgent {
		u.stream.send(frameAnswers, f.append)
	} else {
		u.stream.sendLater(frameAnswers, f.append)
	}
}
