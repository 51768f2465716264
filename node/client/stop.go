package client

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	// stopTimeout is how long Stop waits for handlers.
	stopTimeout = 30 * time.Second

	// stopDrainTime is the part of stopTimeout that Stop plans to spend on prefetched messages.
	stopDrainTime = 20 * time.Second

	// returnEvery is how often a stop looks for messages to return while the handlers are busy.
	returnEvery = 100 * time.Millisecond
)

// errStopped is the error of a job that a stop has interrupted, which is not the fault of its message.
var errStopped = errors.New("interrupted by the stop")

// stopping is the plan and the state of a consumer's stop.
type stopping struct {
	// timeout is the time after which running handlers are abandoned.
	timeout time.Duration

	// drainTime is the time after Stop within which a prefetched job must be expected to end, or it
	// is returned unhandled. It is 0 for a Worker.
	drainTime time.Duration

	// began is when Stop was called. It is nil while the consumer runs.
	began atomic.Pointer[time.Time]

	// returned counts the messages that the stop has given back unhandled.
	returned atomic.Int64

	// err reports abandoned jobs, or is nil. It is set before StopChan is closed.
	err error
}

// Stop begins to end the consumer. No more messages come. Those that have come are handled if the handlers are quick
// enough, judging by the longest job so far, and otherwise go back to their nodes as with [Return].
//
// Receive from StopChan to wait for the end. After 30 seconds, handlers that still run are logged and abandoned. A
// [Worker] can wait longer.
func (c *Consumer) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); c.stop.began.CompareAndSwap(nil, &now) {
		c.cancel()
		go func() {
			defer close(c.StopChan)
			c.stop.err = c.awaitHandlers()
			if n := c.stop.returned.Load(); n > 0 {
				c.log().Info("returned unhandled messages at the stop", "count", n)
			}
		}()
	}
}

// awaitHandlers waits for the handlers and connections to end, until the timeout.
func (c *Consumer) awaitHandlers() error {
	ended := make(chan struct{})
	go func() {
		c.running.Wait()
		close(ended)
	}()
	timeout := time.After(c.stop.timeout)
	for {
		select {
		case <-ended:
			return nil
		case <-timeout:
			return c.abandon()
		case <-time.After(returnEvery):
			longest := c.handlers.longestJob()
			for _, m := range c.handlers.removeWaiting(func(m *nsq.Message) bool { return c.tooLateFor(m, longest) }) {
				c.returnAtStop(m)
			}
		}
	}
}

// tooLateFor reports whether a consumer that is stopping should return m instead of handling it. It allows for a job
// that takes twice as long as the longest so far. Before the first job nothing is known, so none is started.
func (c *Consumer) tooLateFor(m *nsq.Message, longest time.Duration) bool {
	elapsed := time.Since(*c.stop.began.Load())
	returnCounts := !m.Delegate.(*subscription).conn.server.RequeueErrors // a stock nsqd counts a return as an attempt
	if returnCounts && m.Attempts == c.config.MaxAttempts {
		return elapsed >= c.stop.timeout // this is its last chance, because the next consumer would drop it
	}
	return longest == 0 || elapsed+2*longest >= c.stop.drainTime
}

func (c *Consumer) returnAtStop(m *nsq.Message) {
	s := m.Delegate.(*subscription)
	s.leave() // first, or the node would send the message here again
	s.requeue(m, unhandled, nil)
	c.stop.returned.Add(1)
}

// abandon closes all connections, and logs the messages that have no answer. It returns an error if handlers still run.
func (c *Consumer) abandon() error {
	running := c.handlers.running()
	unanswered := 0
	c.mu.Lock()
	for _, s := range c.subscriptions {
		_ = s.conn.socket.Close()
		unanswered += s.unanswered()
	}
	c.mu.Unlock()
	c.log().Warn("stop timed out", "after", c.stop.timeout, "unanswered", unanswered)
	for m := range running {
		c.log().Error("abandoned a running job", "id", string(m.ID[:]), "node", m.NSQDAddress)
	}
	if len(running) > 0 {
		return fmt.Errorf("stop timed out after %v with jobs still running: %d", c.stop.timeout, len(running))
	}
	return nil
}
