package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Cancellation says what became of the job that a cancel has named.
type Cancellation string

// The results of Producer.Cancel.
const (
	// Cancelled means that the job will not be delivered.
	Cancelled Cancellation = "cancelled"

	// Running means that a consumer has the job. It runs on, and is not retried.
	Running Cancellation = "running"

	// UnknownJob means that the job is finished, was cancelled before, or was never published.
	UnknownJob Cancellation = "unknown"
)

// cancelResponse precedes the Cancellation in a node's answer.
const cancelResponse = "CANCEL "

// Cancel removes the unfinished job with an id from all channels of a topic, whose policy must have replace or unique.
// The id is the value of that field, without JSON's quotes and escapes, and has at most 4,096 bytes. Several fields
// are written as in CSV, such as shop,7.
//
// A cancel needs the right to publish, and takes effect after all publishes that p has begun before it. Like them it
// is sent again if a node fails, and the result is UnknownJob if the first try has removed the job. After an error with
// [ErrUnconfirmed], the job may be cancelled. With a stock nsqd the error is [errors.ErrUnsupported].
func (p *Producer) Cancel(topic, id string) (Cancellation, error) { return p.cancel(topic, id, false) }

// Interrupt is like [Producer.Cancel], and also stops a worker that is running the job over HTTP, as those of the packages
// for Python and Node.js do. A consumer over TCP, such as [Worker], runs on. So does any while a node has release 1.2.
func (p *Producer) Interrupt(topic, id string) (Cancellation, error) {
	return p.cancel(topic, id, true)
}

func (p *Producer) cancel(topic, id string, interrupts bool) (Cancellation, error) {
	if err := p.unordered.wait(p.ctx); err != nil {
		return "", err
	}
	var result Cancellation
	m := p.new(cancelJob, topic, 0, []byte(id))
	m.cancellation, m.interrupts = &result, interrupts
	if err := p.sendAndWait(m); err != nil {
		return "", err
	}
	return result, nil
}

// unconfirmedCancel is ErrUnconfirmed in the words for a cancel.
type unconfirmedCancel struct{}

func (unconfirmedCancel) Error() string { return "the job may have been cancelled" }
func (unconfirmedCancel) Unwrap() error { return ErrUnconfirmed }

// unconfirmedError adds to an error that a node may have executed the command nevertheless.
func (m *publish) unconfirmedError(err error) error {
	if m.command == cancelJob {
		return fmt.Errorf("%w; %w", err, unconfirmedCancel{})
	}
	return fmt.Errorf("%w; %w", err, ErrUnconfirmed)
}

// checkSupport refuses a command that the node does not know, because it would close the connection.
func (x *pipe) checkSupport(m *publish) error {
	if m.command != cancelJob || x.conn.server.Cancel {
		return nil
	}
	return fmt.Errorf("%w: node %s cannot cancel jobs, because it is a stock nsqd or an older nsqmesh", errors.ErrUnsupported, x.node.address)
}

// confirmCancel gives its result to the oldest unanswered command.
func (x *pipe) confirmCancel(result Cancellation) {
	x.mu.Lock()
	if x.written.len() > 0 && x.pending.first().command == cancelJob {
		*x.pending.first().cancellation = result
	}
	x.mu.Unlock()
	x.confirm(1, nil)
}

// barrier lets a cancel wait for the publishes before it, but not for later ones.
type barrier struct {
	mu sync.Mutex

	// group counts the publishes since the last wait, and that wait itself, so that the next one also
	// covers all earlier publishes. It is nil before the first publish.
	group *sync.WaitGroup
}

// enter counts a publish, which calls Done on the result when it has ended.
func (b *barrier) enter() *sync.WaitGroup {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.group == nil {
		b.group = new(sync.WaitGroup)
	}
	b.group.Add(1)
	return b.group
}

// wait blocks until all publishes that have entered so far have ended, or ctx is done.
func (b *barrier) wait(ctx context.Context) error {
	b.mu.Lock()
	earlier := b.group
	if earlier == nil {
		b.mu.Unlock()
		return nil
	}
	ended := make(chan struct{})
	b.group = new(sync.WaitGroup)
	b.group.Go(func() {
		earlier.Wait()
		close(ended)
	})
	b.mu.Unlock()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
