package transfer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// streams carries frames to other nodes. All topics share one stream for each node and purpose.
// Another is opened only for a frame that does not fit into the window, so neither a large batch nor a
// blocked topic holds up the rest.
type streams struct {
	mesh interface {
		Dial(ctx context.Context, node, purpose string) (net.Conn, error)
		HandleStreams(purpose string, serve func(context.Context, net.Conn))
	}
	maxMsgSize int64

	// mu guards the fields below, and those of each stream and request that change.
	mu sync.Mutex

	// open holds the streams that take more frames, the oldest first.
	open map[streamKey][]*stream

	// closed is set by close. A stream that is opened later ends after its first use.
	closed bool
}

type streamKey struct{ node, purpose string }

// stream is one connection to another node, on which many senders wait for answers at once.
type stream struct {
	to streamKey

	// life ends when the stream has failed or is closed, with the reason as its cause. end cancels it.
	life context.Context

	end context.CancelCauseFunc

	// dialed is closed when out has its connection.
	dialed chan struct{}

	out outbox

	// load is the cost of the frames of the stream's present senders, and counts towards window.
	// streams.mu guards it and the fields below.
	load int64

	// lastNumber is the number of the latest frame.
	lastNumber uint64

	// waiting holds the request of each unanswered frame, by the frame's number.
	waiting map[uint64]*request

	// lastAnswer is when the latest answer came, or zero before the first.
	lastAnswer time.Time

	// retired is set once the stream takes no new senders. It ends with its last one.
	retired bool
}

const (
	// trustFor is the silence after which a stream is pinged before a frame that must not be repeated.
	trustFor = 50 * time.Millisecond

	// keepIdle is how long an unused stream stays open at least. It closes within twice that time.
	keepIdle = time.Minute

	// quietAfter is the silence after which a stream is pinged before any frame.
	quietAfter = time.Second

	// pingTimeout leaves a publisher the time to use a new stream.
	pingTimeout = targetTimeout / 2
)

// request holds the answers to frames that were sent together. streams.mu guards it.
type request struct {
	// first is the number of the first frame. The others follow without gaps.
	first uint64

	// answers has an element for each frame, which is nil until that is answered.
	answers [][]byte

	// missing counts the frames that have no answer yet.
	missing int

	// answered is closed when missing reaches 0.
	answered chan struct{}
}

// send sends frames to a node and returns their answers. After an error some of those are nil. If a reused connection
// turns out to be broken, it tries another, unless that could duplicate frames that are not repeatable. lost reports
// that some attempt was sent and not fully answered, so the node may have executed it.
func (s *streams) send(ctx context.Context, to streamKey, repeatable bool, frames ...[]byte) (answers [][]byte, lost bool, err error) {
	var size int64
	for _, frame := range frames {
		size += cost(frame)
	}
	answers = make([][]byte, len(frames))
	for ctx.Err() == nil {
		st, lastAnswer := s.acquire(to, size)
		reused := !lastAnswer.IsZero()
		err = st.await(ctx, st.dialed)
		if err == nil && needsPing(lastAnswer, repeatable) {
			err = s.ping(ctx, st, reused)
		}
		if err == nil {
			answers, err = s.exchange(ctx, st, frames...)
			lost = lost || err != nil
		}
		s.release(st, size, err != nil)
		mayRetry := reused && (repeatable || !lost) && ctx.Err() == nil
		if err == nil || !mayRetry {
			return answers, lost, err
		}
	}
	return answers, lost, ctx.Err()
}

// needsPing reports whether a stream must be tested before it carries a frame. lastAnswer is zero for a new stream.
func needsPing(lastAnswer time.Time, repeatable bool) bool {
	if repeatable {
		return !lastAnswer.IsZero() && time.Since(lastAnswer) > quietAfter
	}
	return time.Since(lastAnswer) > trustFor
}

// ping tests a stream with an empty frame, which stores nothing. A reused stream gets little time, because a firewall
// may have dropped it silently, and another is quickly opened.
func (s *streams) ping(ctx context.Context, st *stream, reused bool) error {
	if reused {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pingTimeout)
		defer cancel()
	}
	_, err := s.exchange(ctx, st, []byte{})
	return err
}

// acquire returns a connection to a node with room for size more unanswered bytes, and reserves them. It opens another
// if all are full, so that a large batch holds up no others. lastAnswer is zero if it has had no answer yet.
func (s *streams) acquire(to streamKey, size int64) (st *stream, lastAnswer time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, st := range s.open[to] {
		if st.load == 0 || st.load+size <= window {
			st.load += size
			return st, st.lastAnswer
		}
	}
	st = &stream{to: to, load: size, dialed: make(chan struct{}), waiting: map[uint64]*request{}}
	st.life, st.end = context.WithCancelCause(context.Background())
	s.open[to] = append(s.open[to], st)
	go func() { st.end(s.readAnswers(st)) }()
	go s.expire(st)
	return st, time.Time{}
}

// release frees the bytes that acquire has reserved on a connection. After a failure the connection may be dead, so it
// takes no new frames; those under way may still be answered until their own timeouts.
func (s *streams) release(st *stream, size int64, failed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	st.load -= size
	if failed || st.retired || s.closed {
		s.retire(st)
	}
}

// retire takes a connection out of the pool, and closes it unless a sender still waits for an answer. s.mu is held.
func (s *streams) retire(st *stream) {
	st.retired = true
	s.open[st.to] = slices.DeleteFunc(s.open[st.to], func(other *stream) bool { return other == st })
	if len(s.open[st.to]) == 0 {
		delete(s.open, st.to)
	}
	if st.load == 0 {
		st.end(net.ErrClosed)
	}
}

// expire takes a connection out of use once it is broken or idle.
func (s *streams) expire(st *stream) {
	for needed := true; needed; {
		works := sleep.For(st.life, keepIdle)
		s.mu.Lock()
		if needed = works && time.Since(st.lastAnswer) < keepIdle; !needed {
			s.retire(st)
		}
		s.mu.Unlock()
	}
}

func (s *streams) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, all := range s.open {
		for _, st := range slices.Clone(all) {
			s.retire(st)
		}
	}
}

// readAnswers connects a stream, and hands out its answers until it ends.
func (s *streams) readAnswers(st *stream) error {
	conn, err := s.mesh.Dial(st.life, st.to.node, st.to.purpose)
	if err != nil {
		return err
	}
	context.AfterFunc(st.life, func() { _ = conn.Close() })
	st.out.conn = conn
	close(st.dialed)
	for in := bufio.NewReader(conn); ; {
		number, answer, err := readFrame(in, maxFrame)
		if err != nil {
			return err
		}
		if !s.noteAnswer(st, number, answer) {
			return errors.New("answer to a frame that was not sent")
		}
	}
}

// noteAnswer adds an answer to its request, and reports whether one has waited for it.
func (s *streams) noteAnswer(st *stream, number uint64, answer []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := st.waiting[number]
	if r == nil {
		return false
	}
	delete(st.waiting, number)
	st.lastAnswer = time.Now()
	r.answers[number-r.first] = answer
	if r.missing--; r.missing == 0 {
		close(r.answered)
	}
	return true
}

// exchange sends frames on a shared connection, and waits for the answers that have their numbers. After an error it
// returns those that have come.
func (s *streams) exchange(ctx context.Context, st *stream, frames ...[]byte) ([][]byte, error) {
	r := &request{answers: make([][]byte, len(frames)), missing: len(frames), answered: make(chan struct{})}
	s.mu.Lock()
	r.first = st.lastNumber + 1
	for range frames {
		st.lastNumber++
		st.waiting[st.lastNumber] = r
	}
	s.mu.Unlock()
	st.out.send(r.first, frames...)
	err := st.await(ctx, r.answered)
	s.mu.Lock()
	defer s.mu.Unlock()
	// The last answer counts even if it came just before the stream's end, as from a node that stops.
	if r.missing == 0 {
		return r.answers, nil
	}
	return slices.Clone(r.answers), fmt.Errorf("wait for messages to be stored: %w", err)
}

// await waits until c is closed, unless ctx or the stream ends first.
func (st *stream) await(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-st.life.Done():
		return context.Cause(st.life)
	}
}

// receive registers the handler for frames on incoming connections that are labelled with purpose.
func (s *streams) receive(purpose string, handle frameHandler) {
	s.receiveFrom(purpose, func(string) frameHandler { return handle })
}

// receiveFrom is like receive for a handler that needs the id of the sending node.
func (s *streams) receiveFrom(purpose string, handlerFor func(node string) frameHandler) {
	s.mesh.HandleStreams(purpose, func(_ context.Context, conn net.Conn) {
		answerFrames(conn, s.maxMsgSize+maxFrame, handlerFor(peers.OpenerOf(conn)))
	})
}
