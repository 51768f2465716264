package nsqd

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// The batches of a connection are stored at the same time, so that they share writes and round trips. A failure ends its
// topic's batch and the connection, but the other batches of that write are stored. So each gathered command gets its own
// answer before the connection closes, and one that follows an error without an answer was not stored.

const (
	// maxForwarded is how many batches one write forwards to other nodes. More would need more calls
	// at once, and fewer would need more round trips.
	maxForwarded = 256

	// maxForwardedBytes limits their bodies. With more, a slow link might not carry them before the
	// other node counts as silent.
	maxForwardedBytes = 256 << 10
)

// errNotTried answers a publish that the node has left out because of an earlier one. Package client knows its first words.
var errNotTried = errors.New("not tried: an earlier publish has failed")

// put stores the gathered publishes, and queues their answers in the order of the commands. It then prepares the next
// read to wait for more publishes, where that saves writes or wake-ups.
func (c *conn) put() error {
	w := c.work
	if next := &c.in.upload; next.isArriving() { // a slow disk is no stall of the client
		next.counted.Pause()
		defer next.counted.Resume()
	}
	w.copyBodies()
	var began time.Time
	if w.isDurable() {
		began = time.Now()
	}
	for rest := w.commands; len(rest) > 0; {
		n := w.planWrite(rest)
		c.putTogether(w.batches[:w.inUse])
		for i, cmd := range rest[:n] {
			if notStored := cmd.batch.answered == cmd.batch.stored; notStored {
				return c.answerFromFailure(rest[i:])
			}
			c.acknowledge(cmd.batch)
		}
		rest = rest[n:]
	}
	if !began.IsZero() {
		in := c.gatheredInput()
		in.Forwarded = slices.ContainsFunc(w.batches[:w.inUse], func(b *batch) bool { return b.forwarded })
		c.groupCommit.Wrote(began, in)
	} else if w.kind != mpub && c.in.pace.streams() && c.in.canCoalesce() && w.batches[0].to.topic.Behind() {
		c.in.mayWaitFor(maxCoalesced) // consumers have a backlog, so a short wait delays no message
	}
	c.in.received = 0
	return nil
}

// planWrite chooses the commands of the next write, and returns how many they are. That is all of them, unless they
// exceed the limits on what is forwarded to other nodes at once.
func (w *work) planWrite(commands []command) int {
	if !w.isDurable() && w.inUse == 1 {
		w.batches[0].planned += len(commands)
		return len(commands)
	}
	var away forwarding
	for i, cmd := range commands {
		b := cmd.batch
		if firstOfBatch := b.planned == b.stored; firstOfBatch {
			err := b.to.topic.Obstacle()
			b.forwarded = err != nil && !queue.Refused(err) // another node can help, unless a limit is the obstacle
		}
		if b.forwarded {
			away.addNext(b)
		}
		if i > 0 && (away.batches > maxForwarded || away.bytes > maxForwardedBytes) {
			return i
		}
		b.planned++
	}
	return len(commands)
}

// forwarding counts what one write sends to other nodes.
type forwarding struct{ batches, bytes int }

// addNext adds the next publish of a batch to the count of what one write forwards to other nodes.
func (f *forwarding) addNext(b *batch) {
	if firstOfBatch := b.planned == b.stored; firstOfBatch {
		f.batches++
	}
	for _, m := range b.between(b.planned, b.planned+1) {
		f.bytes += len(m.Body)
	}
}

// putTogether stores the planned publishes of several topics at once, so that they share disk writes and round trips. A batch needs a
// goroutine of its own unless it goes straight to a journal of this node or to its home.
func (c *conn) putTogether(all []*batch) {
	if len(all) == 1 {
		c.putBatch(all[0])
		return
	}
	for _, b := range all {
		if b.planned > b.stored && !c.startBatch(b) {
			c.work.puts.Go(func() { c.putBatch(b) })
		}
	}
	c.work.puts.Wait()
}

// startBatch begins to store a batch's planned commands without a goroutine of their own, in a
// journal write or a call to the topic's home that other batches share. If it returns false, the
// caller must use putBatch.
func (c *conn) startBatch(b *batch) bool {
	start := c.server.StartPublish
	return start != nil && start(&c.work.puts, b.to.topic, b.between(b.stored, b.planned), func(err error) {
		if b.err = err; err == nil {
			b.storedUpTo(b.planned)
		}
		c.retryBatch(b)
	})
}

// putBatch stores the planned commands of a batch. It changes only the batch and its destination, so several may run at
// once.
func (c *conn) putBatch(b *batch) {
	b.err = c.putUpTo(b, b.planned)
	c.retryBatch(b)
}

// retryBatch tries a failed batch again, and updates b.err. If the topic was deleted, it uses a new
// topic of that name. After a refusal, as by max-depth, it stores the commands before the first
// refused one. Other errors stand.
func (c *conn) retryBatch(b *batch) {
	if errors.Is(b.err, queue.ErrExiting) {
		b.err = c.putInNewTopic(b, b.err)
	}
	// A refusal has stored nothing, but the first commands may fit. Ever smaller steps find the first that does not, because
	// trying thousands one by one would take seconds.
	for step := b.planned - b.stored; b.err != nil && queue.Refused(b.err) && step > 1; {
		step = max(step/64, 1)
		for b.err = nil; b.err == nil && b.stored < b.planned; {
			b.err = c.putUpTo(b, min(b.stored+step, b.planned))
		}
	}
}

// putUpTo stores the commands of a batch in [b.stored, end).
func (c *conn) putUpTo(b *batch, end int) error {
	if err := c.store(b.to.topic, b.between(b.stored, end)); err != nil {
		return err
	}
	b.storedUpTo(end)
	return nil
}

// storedUpTo records that the commands of a batch before end are stored.
func (b *batch) storedUpTo(end int) {
	b.to.count.Add(uint64(len(b.between(b.stored, end))))
	b.stored = end
}

// putInNewTopic retries a batch whose topic was deleted, in a new topic of that name. If the broker still has the old
// topic, the refusal stands.
func (c *conn) putInNewTopic(b *batch, refusal error) error {
	topic, err := c.server.broker.Topic(b.to.name)
	if err != nil {
		return fmt.Errorf("find topic: %w", err)
	}
	if topic == b.to.topic {
		return refusal
	}
	b.to.topic = topic
	return c.putUpTo(b, b.planned)
}

// acknowledge queues the OK for the next publish of a batch. If the client has asked, it says which messages were
// duplicates.
func (c *conn) acknowledge(b *batch) {
	w, repeats := c.work, ""
	if c.negotiated.reportDuplicates {
		repeats = message.Repeats(b.between(b.answered, b.answered+1))
	}
	if repeats == "" {
		w.answers = append(w.answers, okFrame...)
	} else {
		w.answers = appendFrame(w.answers, frameResponse, "OK "+repeats)
	}
	b.answered++
}

// answerFromFailure answers the remaining commands, of which the first has failed, and returns that failure.
func (c *conn) answerFromFailure(commands []command) error {
	w := c.work
	first := commands[0].failure(commands[0].batch.err)
	oneMemoryTopic := w.inUse == 1 && !w.isDurable()
	if oneMemoryTopic || c.negotiated.stopsAtError {
		// In both cases nothing behind the failure was stored, so a single error will do, as from a stock nsqd.
		return first
	}
	for _, cmd := range commands {
		b := cmd.batch
		if b.answered < b.stored {
			c.acknowledge(b)
			continue
		}
		f := cmd.failure(b.nextError())
		if b.answered == b.stored && b.err != nil {
			c.server.reportRefusal(f)
		}
		w.answers = appendFrame(w.answers, frameError, f.Error())
		b.answered++
	}
	first.answered = true
	return first
}

// nextError returns the error for the next unanswered publish of a batch. A refusal, as by max-depth, concerns only the
// first that was not stored. Any other error concerns all publishes of that write, which may yet be committed.
func (b *batch) nextError() error {
	if b.answered >= b.planned || (b.answered > b.stored && queue.Refused(b.err)) {
		return errNotTried
	}
	return b.err
}

// failure turns the error from storing a publish into the one that its client gets.
func (cmd command) failure(err error) *failure {
	k, topic := kinds[cmd.kind], cmd.batch.to.name
	if errors.Is(err, queue.ErrNoField) { // clients try a failed publish again, but not a bad message
		return fail(badMessage, "%s %v", k.verb, err).because(err).ofPublish(topic, "")
	}
	f := fail(k.failed, "%s failed %v", k.verb, err).because(err)
	if errors.Is(err, fence.ErrGivenUp) { // no publisher waits for it, so it counts as no refusal
		return f
	}
	return f.ofPublish(topic, "")
}

// store publishes a batch. It bypasses dedupe for a client that copies from a dead-letter topic: those messages would
// look like repeats of their originals, and be lost when the client finishes them after the OK.
func (c *conn) store(t *queue.Topic, batch []message.Message) error {
	source := c.negotiated.sourceTopic
	if source != "" && t.Dedupes() && slices.Contains(c.server.broker.Policies().DeadLetterTopics(), source) {
		return t.Republish(batch)
	}
	if c.negotiated.epochs {
		return c.server.broker.PublishInEpoch(c.epoch, t, batch)
	}
	return c.server.broker.Publish(t, batch)
}
