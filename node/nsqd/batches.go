package nsqd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// The gathered publishes form a batch for each topic. The batches are stored at the same time, so that they share writes and round trips,
// and the commands are answered in their order, up to the first that fails. No later publish to that topic is stored without it. Later
// ones to other topics may be, like any publish that gets no answer.

// maxBatches bounds the goroutines of a connection, and the streams on which it forwards.
const maxBatches = 64

// batch holds the gathered publishes to one topic.
type batch struct {
	to       *destination
	messages []message.Message
	bodies   [][]byte // of the messages, still in the read buffer; nil if the message has its body
	ends     []int    // where the messages of each command end

	stored   int   // commands
	err      error // of the next one
	answered int   // commands
}

// command is a gathered publish.
type command struct {
	batch *batch
	kind  kind
}

// batchFor returns the batch to which a command adds its messages.
func (w *work) batchFor(to *destination) *batch {
	if to.batch == nil {
		if w.inUse == len(w.batches) {
			w.batches = append(w.batches, new(batch))
		}
		to.batch = w.batches[w.inUse]
		to.batch.to = to
		w.inUse++
	}
	return to.batch
}

// endCommand gathers a command whose messages have been added to a batch.
func (w *work) endCommand(b *batch, k kind) {
	b.ends = append(b.ends, len(b.messages))
	w.commands = append(w.commands, command{b, k})
	w.kind = k
}

// mayGatherMore reports whether another topic or kind of publish may follow the gathered ones before they are stored. Nothing follows
// a publish that a policy may refuse: that is no rare fault, and clients send the later ones again.
func (w *work) mayGatherMore() bool {
	if len(w.commands) == 0 || w.inUse >= maxBatches {
		return false
	}
	first, last := w.commands[0].batch.to.topic, w.commands[len(w.commands)-1].batch.to.topic
	return waits(first) && !last.MayRefuse()
}

// waits reports whether a publish to a topic waits for a disk or for another node.
func waits(t *queue.Topic) bool { return t.Safety() > 0 }

// dropPublishes forgets the gathered publishes, so that the pool holds no bodies and no unusually big batch.
func (w *work) dropPublishes() {
	for _, b := range w.batches[:w.inUse] {
		clear(b.messages)
		b.to.batch = nil
		*b = batch{messages: b.messages[:0], bodies: b.bodies[:0], ends: b.ends[:0]}
		if cap(b.messages) > maxPooledMessages {
			*b = batch{}
		}
	}
	w.inUse, w.commands = 0, w.commands[:0]
}

// put publishes the gathered messages.
func (c *conn) put() error {
	w := c.work
	if w.inUse == 1 {
		c.putBatch(w.batches[0])
	} else {
		c.putTogether(w.batches[:w.inUse])
	}
	if w.kind != mpub && c.in.pace.streams() && c.in.canCoalesce() && w.allBehind() {
		c.in.mayWaitFor(mostCoalesced)
	}
	for _, cmd := range w.commands {
		if cmd.batch.answered == cmd.batch.stored {
			return cmd.failure()
		}
		c.acknowledge(cmd.batch)
	}
	return nil
}

func (w *work) allBehind() bool {
	return !slices.ContainsFunc(w.batches[:w.inUse], func(b *batch) bool { return !b.to.topic.Behind() })
}

func (c *conn) putTogether(all []*batch) {
	var puts sync.WaitGroup
	for _, b := range all[1:] {
		puts.Go(func() { c.putBatch(b) })
	}
	c.putBatch(all[0])
	puts.Wait()
}

// putBatch changes only the batch and its destination, so several may run at once.
func (c *conn) putBatch(b *batch) {
	if len(b.ends) == 0 { // its first command has not arrived whole
		return
	}
	b.copyBodies()
	b.stored, b.err = len(b.ends), c.store(b.to.topic, b.messages)
	if b.err != nil {
		b.stored, b.err = c.putAgain(b, b.err)
	}
	if b.stored > 0 {
		b.to.count.Add(uint64(b.ends[b.stored-1]))
	}
}

// copyBodies makes one allocation for all bodies that are still in the read buffer.
func (b *batch) copyBodies() {
	total := 0
	for _, body := range b.bodies {
		total += len(body)
	}
	var all strings.Builder
	all.Grow(total)
	for i, body := range b.bodies {
		if body != nil {
			start := all.Len()
			all.Write(body)
			b.messages[i].Body = all.String()[start:]
		}
	}
}

// acknowledge answers the next command of a batch.
func (c *conn) acknowledge(b *batch) {
	w, repeats := c.work, ""
	if c.agreed.reportDuplicates {
		repeats = message.Repeats(b.messagesOf(b.answered))
	}
	if repeats == "" {
		w.answers = append(w.answers, okFrame...)
	} else {
		w.answers = appendFrame(w.answers, frameResponse, "OK "+repeats)
	}
	b.answered++
}

func (b *batch) messagesOf(command int) []message.Message {
	if command == 0 {
		return b.messages[:b.ends[0]]
	}
	return b.messages[b.ends[command-1]:b.ends[command]]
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

// putAgain retries a batch that the topic refused, and returns how many commands succeeded. If the topic has been deleted since the last
// publish, the new one of that name gets the messages. If a policy refused them, nothing was stored: then the commands are put one by one,
// up to the one that is refused.
func (c *conn) putAgain(b *batch, refusal error) (done int, err error) {
	to := b.to
	if errors.Is(refusal, queue.ErrExiting) {
		topic, err := c.server.broker.Topic(to.name)
		if err != nil {
			return 0, fmt.Errorf("find topic: %w", err)
		}
		if topic == to.topic {
			return 0, refusal
		}
		to.topic = topic
		if refusal = c.store(topic, b.messages); refusal == nil {
			return len(b.ends), nil
		}
	}
	if len(b.ends) == 1 || !queue.Refused(refusal) {
		return 0, refusal
	}
	for i := range b.ends {
		if err := c.store(to.topic, b.messagesOf(i)); err != nil {
			return done, err
		}
		done++
	}
	return done, nil
}
