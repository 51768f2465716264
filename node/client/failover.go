package client

import (
	"cmp"
	"fmt"
	"slices"
)

// Without UseAllNodes only the current pipe has publishes. It stays current past its end, until it has moved all of them to the next one,
// so no later publish can pass them. Callers wait for that, and therefore nothing in this file may wait for the program.
//
// A node that has stalled may still execute the commands of an ended pipe. So the next pipe has a higher epoch, and
// topics with replace refuse the earlier ones once they have seen it.

// failOver resends the unanswered publishes of an ended connection on another, or fails those that cannot be retried.
func (x *pipe) failOver() {
	p := x.node.producer
	x.node.forget(x)
	unanswered, parked, err := x.unanswered()
	if x.hasUnconfirmed(unanswered) && !p.roundRobin.Load() {
		p.epoch.Add(1)
	}
	again := x.node.selectRetries(x.rejections, unanswered, err)
	p.resend(append(again, parked...))
	p.current.CompareAndSwap(x, nil)
	close(x.failedOver)
}

// hasUnconfirmed reports whether a node may yet execute a command of this pipe, which has ended.
func (x *pipe) hasUnconfirmed(unanswered []*publish) bool {
	anyUnconfirmed := func(list []*publish) bool {
		return slices.ContainsFunc(list, func(m *publish) bool { return m.unconfirmed })
	}
	return anyUnconfirmed(unanswered) || slices.ContainsFunc(x.rejections, func(r rejection) bool { return anyUnconfirmed(r.publishes) })
}

// announceEpoch queues an EPOCH before the first publish. The dial would be too early, because a pipe may be idle while
// another one fails. x.mu is held.
func (x *pipe) announceEpoch() {
	p := x.node.producer
	if x.hasEpoch || !x.conn.server.Epochs || p.roundRobin.Load() {
		return
	}
	x.hasEpoch = true
	x.out.b = fmt.Appendf(x.out.b, "EPOCH %x %d\n", p.id, p.epoch.Load())
}

// selectRetries returns the publishes to send again after a connection has ended with err, and fails the others.
func (n *node) selectRetries(rejections []rejection, unanswered []*publish, err error) []*publish {
	if len(rejections) == 0 {
		return n.countFailure(unanswered, err)
	}
	var again, untried []*publish
	refusedTopics := map[string]bool{}
	for _, r := range rejections {
		switch {
		case notTried(r.answer.Reason):
			untried = append(untried, r.publishes...)
		case len(r.publishes) > 1 && isBodyError(r.answer.Reason): // one bad message fails the whole MPUB, so retry each by itself
			for _, m := range r.publishes {
				m.alone = true
			}
			again = append(again, r.publishes...)
		case !retriable(r.answer):
			n.producer.fail(r.publishes, r.answer)
		default:
			refusedTopics[r.publishes[0].topic] = true
			again = append(again, n.countFailure(r.publishes, r.answer)...)
			err = fmt.Errorf("hung up after: %w", r.answer)
		}
	}
	untried = append(untried, unanswered...)
	if len(refusedTopics) > 0 { // the node is at fault, and not just a bad message, so the others use up a try as well
		untried = n.countFailure(untried, err)
	}
	last, first := split(append(again, untried...), func(m *publish) bool { return refusedTopics[m.topic] })
	return slices.Concat(first, last) // refused topics go last, or another refusal would hold up the rest again
}

// countFailure notes that the node has failed to take publishes. It returns those that get another try, and fails the others.
func (n *node) countFailure(list []*publish, err error) []*publish {
	if len(list) == 0 {
		return nil
	}
	n.markFailed(err)
	p := n.producer
	p.mu.Lock()
	tries := len(p.nodes) + 1 // one extra, because the first connection may have been dead for long
	p.mu.Unlock()
	for _, m := range list {
		m.failures++
	}
	exhausted, again := split(list, func(m *publish) bool { return m.failures >= tries || m.ctx.Err() != nil || p.isStopped() })
	p.fail(exhausted, fmt.Errorf("node %s: %w", n.address, err))
	return again
}

// resend gives publishes to the best node, or fails them if none can be reached.
func (p *producer) resend(list []*publish) {
	for taken := len(list) == 0; !taken; {
		x, err := p.open(p.life, list[0].timeoutsAtStart)
		if err != nil {
			p.fail(list, err)
			return
		}
		taken = x.takeOver(list)
	}
}

// takeOver queues the publishes of an ended connection on this one, and directs new publishes here in the same step,
// which keeps their order. It ignores the queue's size limit, and returns false if this connection is closing too.
func (x *pipe) takeOver(list []*publish) bool {
	p := x.node.producer
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.err != nil || x.closing {
		return false
	}
	for _, m := range list {
		if err := cmp.Or(m.ctx.Err(), x.checkSupport(m)); err != nil {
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
