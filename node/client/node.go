package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	// minBackoff is how long publishes avoid a node after its first failure. The time doubles with
	// each further one, up to maxBackoff.
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
)

// node is an nsqd that a producer may publish to.
type node struct {
	producer *producer
	address  string

	// distance ranks the node by its zone and region, and the lowest is preferred. It is 0 for an
	// address that the program has named.
	distance int

	// down is set during the backoff after a failure. The node is then tried last.
	down atomic.Bool

	// backoff is the length of the last backoff, in nanoseconds. It is 0 if the node has not failed
	// since it last accepted messages.
	backoff atomic.Int64

	// mu guards the fields below.
	mu sync.Mutex

	// pipe is nil until a publish needs the connection, and again after that has ended.
	pipe *pipe

	// dialing is nil unless a dial is under way.
	dialing *dialAttempt

	// timedOutAt is the value of producer.timeouts after this node's last timeout. Publishes that
	// began before it get timeoutErr at once, instead of waiting for the node again.
	timedOutAt int64
	timeoutErr error

	// closed is set for good when the producer stops, or lookups no longer list the node.
	closed bool
}

// dialAttempt is a dial, whose result all who need the node meanwhile share.
type dialAttempt struct {
	// done is closed once either pipe or err is set.
	done chan struct{}
	pipe *pipe
	err  error
}

// open returns the connection, and dials if there is none. It fails at once if the node has timed out since the publish
// began, which is when producer.timeouts had the value timeoutsAtStart.
func (n *node) open(ctx context.Context, timeoutsAtStart int64) (*pipe, error) {
	existing, dialing, err := n.pipeOrDial(timeoutsAtStart)
	if dialing == nil {
		return existing, err
	}
	select {
	case <-dialing.done:
		return dialing.pipe, dialing.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pipeOrDial returns the open connection, or a dial to wait for, or an error.
func (n *node) pipeOrDial(timeoutsAtStart int64) (*pipe, *dialAttempt, error) {
	p := n.producer
	p.mu.Lock() // so that Stop waits for a dial, or prevents it
	defer p.mu.Unlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.closed || p.isStopped():
		return nil, nil, nsq.ErrNotConnected
	case n.pipe != nil && n.pipe.isOpen():
		return n.pipe, nil, nil
	case n.timedOutAt > timeoutsAtStart:
		return nil, nil, n.timeoutErr
	case n.dialing == nil:
		a := &dialAttempt{done: make(chan struct{})}
		n.dialing = a
		p.running.Go(func() { n.connect(a) })
	}
	return nil, n.dialing, nil
}

// connect dials. It does not end with the context of the publish that caused it, because others may wait for it, too.
func (n *node) connect(a *dialAttempt) {
	defer close(a.done)
	p := n.producer
	p.mu.Lock()
	dialer, timeout, sourceTopic := p.dialer, p.timeout, p.sourceTopic
	p.mu.Unlock()
	c, err := dial(p.life, dialer, n.address, sourceTopic, &p.config, timeout)
	if err != nil && !p.isStopped() {
		n.noteTimeout(err)
		n.markFailed(err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dialing = nil
	switch {
	case err != nil:
		a.err = err
	case n.closed:
		_ = c.socket.Close()
		a.err = nsq.ErrNotConnected
	default:
		a.pipe = newPipe(n, c, p.config.ReadTimeout, timeout)
		n.pipe = a.pipe
		p.running.Go(a.pipe.write)
		p.running.Go(a.pipe.read)
		p.log().Info("connected", "node", n.address)
	}
}

// noteTimeout keeps the publishes under way from waiting for this node again, if err says that it did not answer.
func (n *node) noteTimeout(err error) {
	if slow, ok := errors.AsType[net.Error](err); errors.Is(err, errAnswerTimeout) || (ok && slow.Timeout()) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.timedOutAt, n.timeoutErr = n.producer.timeouts.Add(1), err
	}
}

// markFailed makes publishes prefer other nodes for a while.
func (n *node) markFailed(err error) {
	if n.down.Swap(true) {
		return // only the first of concurrent failures counts
	}
	if n.backoff.Load() == 0 {
		n.producer.log().Warn("failed to publish to node", "node", n.address, "err", err)
	}
	n.startBackoff()
}

// startBackoff doubles the backoff within its limits, and schedules its end.
func (n *node) startBackoff() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		d := min(max(2*n.backoff.Load(), int64(minBackoff)), int64(maxBackoff))
		n.backoff.Store(d)
		time.AfterFunc(time.Duration(d), n.endBackoff)
	}
}

// endBackoff ends the backoff. If publishes will move back to this node, it connects first, so that no publish waits for the dial.
func (n *node) endBackoff() {
	p := n.producer
	nodes, roundRobin := p.order()
	used := p.current.Load()
	movesBack := len(nodes) > 1 && (roundRobin || (used != nil && n.distance < used.node.distance))
	if movesBack {
		if _, err := n.open(p.life, p.timeouts.Load()); err != nil {
			n.startBackoff()
			return
		}
	}
	n.down.Store(false)
	if movesBack && used != nil {
		used.close() // so that the next publish chooses its node again
	}
}

// resetBackoff clears the backoff after the node has accepted messages.
func (n *node) resetBackoff() {
	if n.backoff.Load() != 0 {
		n.backoff.Store(0)
		n.down.Store(false)
	}
}

func (n *node) forget(x *pipe) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pipe == x {
		n.pipe = nil
	}
}

// close ends the connection after the last answer, and prevents new ones.
func (n *node) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	if n.pipe != nil {
		n.pipe.close()
	}
}
