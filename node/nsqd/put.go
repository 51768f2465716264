package nsqd

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/stack"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// The batches of a connection are stored at the same time, so that they share writes and round trips. The commands are answered in their
// order, up to the first that fails. No later publish to that topic is stored without it. Later ones to other topics may be, like any
// publish that gets no answer, unless the failure could be foreseen.

const (
	maxForwarded      = 64        // batches at once, each of which needs a stream to another node
	maxForwardedBytes = 256 << 10 // which a slow link has to carry before that node counts as silent
)

// put publishes the gathered messages.
func (c *conn) put() error {
	w := c.work
	w.copyBodies()
	var began time.Time
	if w.waits() {
		began = time.Now()
	}
	for rest := w.commands; len(rest) > 0; {
		n := w.planWrite(rest)
		c.putTogether(w.batches[:w.inUse])
		for _, cmd := range rest[:n] {
			if cmd.batch.answered == cmd.batch.stored {
				return cmd.failure()
			}
			c.acknowledge(cmd.batch)
		}
		rest = rest[n:]
	}
	if !began.IsZero() {
		c.expectMore(began)
	} else if w.kind != mpub && c.in.pace.streams() && c.in.canCoalesce() && w.batches[0].to.topic.Behind() {
		c.in.mayWaitFor(mostCoalesced)
	}
	c.in.received = 0
	return nil
}

// planWrite makes the first commands due, and returns how many. One that its topic would refuse goes alone, so that nothing passes it: that
// is no rare fault, and clients send the later ones again.
func (w *work) planWrite(commands []command) int {
	if !w.waits() && w.inUse == 1 {
		w.batches[0].due += len(commands)
		return len(commands)
	}
	var away forwarding
	for i, cmd := range commands {
		b := cmd.batch
		if b.due == b.stored {
			b.askTopic()
		}
		if b.forwarded {
			away.addNext(b)
		}
		refused := b.due == b.admitted
		if i > 0 && (refused || away.batches > maxForwarded || away.bytes > maxForwardedBytes) {
			return i
		}
		b.due++
		if refused {
			return 1
		}
	}
	return len(commands)
}

// forwarding counts what one write sends to other nodes.
type forwarding struct{ batches, bytes int }

// addNext adds the first command of a batch that is not due.
func (f *forwarding) addNext(b *batch) {
	if b.due == b.stored {
		f.batches++
	}
	for _, m := range b.between(b.due, b.due+1) {
		f.bytes += len(m.Body)
	}
}

// askTopic sets admitted and forwarded.
func (b *batch) askTopic() {
	err := b.to.topic.Check(b.between(b.stored, len(b.ends)))
	refused := err != nil && queue.Refused(err)
	b.admitted, b.forwarded = len(b.ends), err != nil && !refused
	if refused {
		b.admitted = b.stored + sort.Search(len(b.ends)-b.stored, func(i int) bool {
			return queue.Refused(b.to.topic.Check(b.between(b.stored, b.stored+i+1)))
		})
	}
}

// putTogether stores the commands that are due.
func (c *conn) putTogether(all []*batch) {
	for _, b := range all[1:] {
		if b.due > b.stored {
			c.work.puts.Go(func() {
				stack.Grow()
				c.putBatch(b)
			})
		}
	}
	if b := all[0]; b.due > b.stored {
		c.putBatch(b)
	}
	c.work.puts.Wait()
}

// putBatch changes only the batch and its destination, so several may run at once.
func (c *conn) putBatch(b *batch) {
	b.err = c.putUpTo(b, b.due)
	if errors.Is(b.err, queue.ErrExiting) {
		b.err = c.putInNewTopic(b, b.err)
	}
	// After a refusal nothing was stored, and the first commands may fit. Thousands of them, one by one, would take seconds.
	for step := b.due - b.stored; b.err != nil && queue.Refused(b.err) && step > 1; {
		step = max(step/64, 1)
		for b.err = nil; b.err == nil && b.stored < b.due; {
			b.err = c.putUpTo(b, min(b.stored+step, b.due))
		}
	}
}

// putUpTo stores the commands of a batch that come before one.
func (c *conn) putUpTo(b *batch, end int) error {
	messages := b.between(b.stored, end)
	if err := c.store(b.to.topic, messages); err != nil {
		return err
	}
	b.stored = end
	b.to.count.Add(uint64(len(messages)))
	return nil
}

// putInNewTopic follows the refusal of a topic that has ended. If that was deleted, the new one of its name gets the messages.
func (c *conn) putInNewTopic(b *batch, refusal error) error {
	topic, err := c.server.broker.Topic(b.to.name)
	if err != nil {
		return fmt.Errorf("find topic: %w", err)
	}
	if topic == b.to.topic {
		return refusal
	}
	b.to.topic = topic
	return c.putUpTo(b, b.due)
}

// acknowledge answers the next command of a batch.
func (c *conn) acknowledge(b *batch) {
	w, repeats := c.work, ""
	if c.agreed.reportDuplicates {
		repeats = message.Repeats(b.between(b.answered, b.answered+1))
	}
	if repeats == "" {
		w.answers = append(w.answers, okFrame...)
	} else {
		w.answers = appendFrame(w.answers, frameResponse, "OK "+repeats)
	}
	b.answered++
}

func (cmd command) failure() error {
	k, err, topic := kinds[cmd.kind], cmd.batch.err, cmd.batch.to.name
	if errors.Is(err, queue.ErrNoField) { // clients try a failed publish again, but not a bad message
		return fail(badMessage, "%s %v", k.verb, err).because(err).ofPublish(topic, "")
	}
	return fail(k.failed, "%s failed %v", k.verb, err).because(err).ofPublish(topic, "")
}

// store publishes a batch. Dead letters have the ids of their originals, and the client finishes them after the OK, so dedupe must not
// leave them out.
func (c *conn) store(t *queue.Topic, batch []message.Message) error {
	source := c.agreed.sourceTopic
	if source != "" && t.Dedupes() && slices.Contains(c.server.broker.Policies().DeadLetterTopics(), source) {
		return t.Republish(batch)
	}
	return c.server.broker.Publish(t, batch)
}
