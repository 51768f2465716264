package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

var (
	ErrUnknownMember = errors.New("no such member")
	ErrUnreachable   = errors.New("member cannot be reached")
	ErrBusy          = errors.New("member is busy")
	ErrNoHandler     = errors.New("member does not know that call")
	ErrTooLarge      = errors.New("call body too large")
	ErrNotRunning    = errors.New("mesh is not running")
)

// RemoteError is an error that a handler returned on the other side.
type RemoteError struct{ Text string }

func (e *RemoteError) Error() string { return e.Text }

// Handler answers a call. The context is done when the caller times out or cancels, or the link closes.
type Handler func(ctx context.Context, from string, body []byte) ([]byte, error)

const (
	// maxBody limits a request or an answer. It leaves room for their headers within maxFrame.
	maxBody = maxChunk + 32<<10

	// maxServing limits the handlers that run at once for other members, and so their memory. Further
	// calls fail with ErrBusy.
	maxServing = 64

	// maxParts is how many parts of one answer may wait for the caller, each of up to 1 MiB. One more
	// closes the link, because its reader must not block.
	maxParts = 256

	// callTimeout limits how long a handler may work for another member.
	callTimeout = 30 * time.Second
)

var errTooManyParts = errors.New("answer has too many parts")

// answer is the kind of a response. It travels as its number, so new ones go to the end.
type answer uint8

const (
	answerLast answer = iota
	answerMore
	answerError
	answerBusy
	answerUnknown
)

// calls are the requests that a link has open in both directions, by their numbers.
type calls struct {
	// last is the number of the latest outgoing request.
	last atomic.Uint32

	// waiting maps the number of each outgoing request to its call.
	waiting sync.Map

	// serving maps the number of each incoming request to the context.CancelFunc of its handler.
	serving sync.Map
}

// call receives the parts of the answer to an outgoing request.
type call chan part

// part is one response frame. An answer is any number of answerMore parts, and then one of another
// kind.
type part struct {
	kind answer
	body []byte
}

// callInParts sends a request and calls each for every part of the answer, in order. parts is the
// number of parts that it buffers; an overflow closes the link. If the call ends before its last
// part, the peer is asked to cancel the handler.
func (l *link) callInParts(ctx context.Context, kind string, body []byte, parts int, each func([]byte) error) error {
	if len(body) > maxBody {
		return ErrTooLarge
	}
	timeout := callTimeout
	if end, ok := ctx.Deadline(); ok {
		timeout = time.Until(end)
	}
	id, c, answered := l.calls.last.Add(1), make(call, parts), false
	l.calls.waiting.Store(id, c)
	defer func() {
		l.calls.waiting.Delete(id)
		if !answered { // the handler may still be running
			l.offer(plainFrame(frameCancel, binary.BigEndian.AppendUint32(nil, id)))
		}
	}()
	request := l.node.framer.frame(frameRequest, encodeRequest(request{id, timeout, kind, body}))
	if err := l.send(ctx, l.queueFor(request), request); err != nil {
		return l.unreachable(err)
	}
	for {
		p, err := l.await(ctx, c)
		if err != nil {
			return err
		}
		answered = p.kind != answerMore
		if err := p.err(); err != nil {
			return err
		}
		if err := each(p.body); err != nil || answered {
			return err
		}
	}
}

// queueFor returns the send queue for a frame of this size. Large frames have a queue of their own,
// so that they do not hold up pings.
func (l *link) queueFor(frame []byte) chan []byte {
	if len(frame) > smallFrame {
		return l.bulk
	}
	return l.small
}

// await returns the next part of an answer. A part that has arrived is returned even if the link has ended since.
func (l *link) await(ctx context.Context, c call) (part, error) {
	select {
	case p := <-c:
		return p, nil
	default:
	}
	select {
	case p := <-c:
		return p, nil
	case <-l.ctx.Done():
		return part{}, l.unreachable(errLinkClosed)
	case <-ctx.Done():
		return part{}, fmt.Errorf("wait for %s: %w", l.peer.name, ctx.Err())
	}
}

// unreachable wraps err in ErrUnreachable if the link has closed, and returns other errors unchanged.
func (l *link) unreachable(err error) error {
	if errors.Is(err, errLinkClosed) {
		return fmt.Errorf("%w: %s: %w", ErrUnreachable, l.peer.name, err)
	}
	return err
}

func (p part) err() error {
	switch p.kind {
	case answerError:
		return &RemoteError{Text: string(p.body)}
	case answerBusy:
		return ErrBusy
	case answerUnknown:
		return ErrNoHandler
	}
	return nil
}

// call sends a request whose answer has one part.
func (l *link) call(ctx context.Context, kind string, body []byte) ([]byte, error) {
	var result []byte
	err := l.callInParts(ctx, kind, body, 1, func(b []byte) error { result = b; return nil })
	return result, err
}

// handleResponse passes a part of an answer to the call that waits for it. It never blocks.
func (l *link) handleResponse(payload []byte) error {
	r := reader{rest: payload}
	id, kind := r.uint32(), answer(r.uint8())
	if r.bad {
		return errMalformed
	}
	c, open := l.calls.waiting.Load(id)
	if !open {
		return nil // the caller has given up
	}
	select {
	case c.(call) <- part{kind, r.rest}:
		return nil
	default:
		return errTooManyParts
	}
}

// handleCancel cancels the handler of a request whose caller has given up.
func (l *link) handleCancel(payload []byte) error {
	r := reader{rest: payload}
	if cancel, serving := l.calls.serving.Load(r.uint32()); serving {
		cancel.(context.CancelFunc)()
	}
	return r.err()
}

type request struct {
	// id numbers the caller's requests on one link. Responses repeat it.
	id uint32

	// timeout is how long the caller will wait. It is no deadline, because clocks differ.
	timeout time.Duration

	// kind selects the Handler.
	kind string

	body []byte
}

func encodeRequest(r request) []byte {
	b := binary.BigEndian.AppendUint32(nil, r.id)
	b = binary.BigEndian.AppendUint32(b, uint32(max(0, min(r.timeout, time.Hour).Milliseconds())))
	return append(appendText(b, r.kind), r.body...)
}

func decodeRequest(b []byte) (request, error) {
	r := reader{rest: b}
	req := request{id: r.uint32(), timeout: time.Duration(r.uint32()) * time.Millisecond, kind: r.text()}
	req.body = r.rest
	return req, r.err()
}
