package client

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	minBackoff = time.Second // backoff after a node failed
	maxBackoff = 30 * time.Second
)

// node is an nsqd that a producer may publish to.
type node struct {
	producer *producer
	address  string
	distance int
	dialing  chan struct{} // holds a value during a dial
	down     atomic.Bool   // it has failed, and its backoff is running
	backoff  atomic.Int64  // the last backoff; 0 if it has not failed since it last accepted messages

	mu     sync.Mutex
	pipe   *pipe // nil: not needed yet, or ended
	closed bool
}

// open returns the connection, and makes it if there is none.
func (n *node) open(ctx context.Context) (*pipe, error) {
	select {
	case n.dialing <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-n.dialing }()
	n.mu.Lock()
	x, closed := n.pipe, n.closed
	n.mu.Unlock()
	switch {
	case closed:
		return nil, nsq.ErrNotConnected
	case x != nil && x.isOpen():
		return x, nil
	}
	p := n.producer
	c, err := dial(ctx, n.address, &p.config)
	if err != nil {
		if ctx.Err() == nil {
			n.markFailed(err)
		}
		return nil, err
	}
	p.mu.Lock()
	wait := p.timeout
	p.mu.Unlock()
	x = newPipe(n, c, p.config.ReadTimeout, wait)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || p.isStopped() {
		_ = c.socket.Close()
		return nil, nsq.ErrStopped
	}
	n.pipe = x
	p.running.Go(x.write)
	p.running.Go(x.read)
	p.log().Info("connected", "node", n.address)
	return x, nil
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

func (n *node) startBackoff() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.closed {
		d := min(max(2*n.backoff.Load(), int64(minBackoff)), int64(maxBackoff))
		n.backoff.Store(d)
		time.AfterFunc(time.Duration(d), n.recover)
	}
}

// recover ends the backoff. If publishes will move back to this node, it connects first, so that no publish waits for the dial.
func (n *node) recover() {
	p := n.producer
	nodes, roundRobin := p.order()
	used := p.current.Load()
	if len(nodes) > 1 && (roundRobin || used != nil && used.node.distance > n.distance) {
		if _, err := n.open(context.Background()); err != nil {
			n.startBackoff()
			return
		}
		n.down.Store(false)
		p.current.Store(nil)
		return
	}
	n.down.Store(false)
}

// resetBackoff clears the backoff after the node has accepted messages.
func (n *node) resetBackoff() {
	if n.backoff.Load() != 0 {
		n.backoff.Store(0)
		n.down.Store(false)
	}
}

// onPipeEnded retries or fails the unanswered publishes of a connection that has ended.
func (n *node) onPipeEnded(x *pipe) {
	p := n.producer
	p.current.CompareAndSwap(x, nil)
	n.mu.Lock()
	if n.pipe == x {
		n.pipe = nil
	}
	n.mu.Unlock()
	list, err := x.unanswered()
	var refused nsq.ErrProtocol
	switch {
	case errors.Is(err, errClosed):
	case errors.As(err, &refused) && !retriable(err): // only the publish that was refused has failed
		p.retry(list)
		return
	case len(list) > 0:
		n.markFailed(err)
	}
	p.fail(n, list, err)
}

// close ends the connection after the last answer, and prevents new ones.
func (n *node) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	if n.pipe != nil {
		n.producer.current.CompareAndSwap(n.pipe, nil)
		n.pipe.close()
	}
}
