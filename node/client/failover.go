package client

import (
	"errors"
	"fmt"
	"slices"

	"github.com/nsqio/go-nsq"
)

// Without UseAllNodes only the current pipe has publishes. It stays current past its end, until it has moved all of them to the next one,
// so no later publish can pass them. Callers wait for that, and therefore nothing in this file may wait for the program.

// handOver fails the publishes of a pipe that has ended, or moves them to another one. refused are those that were answered with an error.
func (x *pipe) handOver(refused []*publish) {
	p := x.node.producer
	x.node.forget(x)
	unanswered, held, err := x.unanswered()
	again := x.node.sortOut(refused, unanswered, err)
	p.resend(append(again, held...))
	p.current.CompareAndSwap(x, nil)
	close(x.handedOver)
}

// sortOut returns the publishes to send again after a connection has ended with err, and fails the others.
func (n *node) sortOut(refused, unanswered []*publish, err error) []*publish {
	answer, _ := errors.AsType[nsq.ErrProtocol](err)
	switch {
	case len(refused) == 0:
		return n.countFailure(unanswered, err)
	case len(refused) > 1 && isBodyError(answer.Reason): // one bad message fails the whole MPUB, so retry each by itself
		for _, m := range refused {
			m.alone = true
		}
		return append(refused, unanswered...)
	case !retriable(answer):
		n.producer.fail(refused, answer)
		return unanswered
	}
	topic := refused[0].topic
	refused = n.countFailure(refused, answer)
	unanswered = n.countFailure(unanswered, err)
	same, others := split(unanswered, func(m *publish) bool { return m.topic == topic })
	return slices.Concat(others, refused, same) // every node may refuse this topic, and then answers nothing behind it
}

// countFailure notes that the node has failed to take publishes. It returns those that get another try, and fails the others.
func (n *node) countFailure(list []*publish, err error) []*publish {
	if len(list) == 0 {
		return nil
	}
	n.markFailed(err)
	p := n.producer
	p.mu.Lock()
	tries := len(p.nodes) + 1 // a connection may have been long dead
	p.mu.Unlock()
	for _, m := range list {
		m.failures++
	}
	over, again := split(list, func(m *publish) bool { return m.failures >= tries || m.ctx.Err() != nil || p.isStopped() })
	p.fail(over, fmt.Errorf("node %s: %w", n.address, err))
	return again
}

// resend gives publishes to the best node, or fails them if none can be reached.
func (p *producer) resend(list []*publish) {
	for taken := len(list) == 0; !taken; {
		x, err := p.open(p.life, list[0].began)
		if err != nil {
			p.fail(list, err)
			return
		}
		taken = x.takeOver(list)
	}
}

// takeOver queues the publishes of another pipe and becomes the current one, in one step. It returns false if the pipe is not open.
// It does not wait for room, because these publishes were let in before.
func (x *pipe) takeOver(list []*publish) bool {
	p := x.node.producer
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.err != nil || x.closing {
		return false
	}
	for _, m := range list {
		if err := m.ctx.Err(); err != nil {
			p.fail([]*publish{m}, err)
			continue
		}
		if m.unconfirmed {
			p.repeated.Add(int64(m.count()))
		}
		x.queue(m)
	}
	if !p.roundRobin.Load() {
		p.current.Store(x)
	}
	return true
}

// split returns the publishes that match and the others, both in their order.
func split(list []*publish, match func(*publish) bool) (matching, others []*publish) {
	for _, m := range list {
		if match(m) {
			matching = append(matching, m)
		} else {
			others = append(others, m)
		}
	}
	return matching, others
}
