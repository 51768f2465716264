package nsqd

import (
	"errors"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A client that sends "cancel" in IDENTIFY gets it back, and may then send "CANCEL topic", followed like a PUB by a size
// and the id of a job. The response is "CANCEL cancelled", "CANCEL running" or "CANCEL unknown". An error ends the
// connection, and only E_CANCEL_FAILED is worth another try. "CANCEL topic interrupt" also stops a worker over HTTP.

// maxCancels is how many CANCELs of one connection run at once. Each needs a goroutine. With a lower
// limit, fewer of them share a write.
const maxCancels = 256

// cancellation is a gathered CANCEL.
type cancellation struct {
	topic, id string
	interrupt bool
	result    message.Cancellation
	err       error
}

// gatherCancel reads and checks a CANCEL, and queues it to run together with those that follow. Once
// maxCancels are queued, it executes and answers them.
func (c *conn) gatherCancel(topic string, interrupt bool) error {
	if !names.ValidTopic(topic) {
		return invalidTopic("CANCEL", topic)
	}
	n, err := c.readSize("CANCEL", "body", names.MaxJobID)
	if err != nil {
		return err
	}
	id, _, err := c.in.next(n)
	if err != nil {
		return readFailure(err, badBody, "CANCEL failed to read body")
	}
	one := cancellation{topic: topic, id: string(id), interrupt: interrupt}
	if err := c.checkPublisher("CANCEL", topic); err != nil {
		return err
	}
	w := c.work
	w.kind, w.cancels = cancel, append(w.cancels, one)
	if len(w.cancels) == maxCancels {
		return c.flush()
	}
	return nil
}

// checkPublisher refuses a command unless the client may publish to its topic.
func (c *conn) checkPublisher(verb, topic string) error {
	if c.server.o.Auth == nil {
		return nil
	}
	p, err := c.principal(verb)
	if err != nil {
		return err
	}
	return c.check(verb, p, access.Need{Rights: access.Publish, Topic: topic})
}

// cancelGathered executes the gathered cancels at the same time, so that they share writes. It queues an answer for
// each, and returns the first failure.
func (c *conn) cancelGathered() (first error) {
	w, all := c.work, c.work.cancels
	w.cancels = nil
	for i := range all {
		w.puts.Go(func() {
			all[i].result, all[i].err = c.cancelJob(all[i].topic, all[i].id, all[i].interrupt)
		})
	}
	w.puts.Wait()
	for _, one := range all {
		if one.err == nil {
			w.answers = appendFrame(w.answers, frameResponse, "CANCEL "+one.result.String())
			continue
		}
		f := cancelFailure(one.err)
		w.answers, f.answered = appendFrame(w.answers, frameError, f.Error()), true
		if first == nil {
			first = f
		}
	}
	return first
}

func (c *conn) cancelJob(topic, id string, interrupt bool) (message.Cancellation, error) {
	ctx := c.server.tcp.Context()
	if interrupt {
		return c.server.broker.Interrupt(ctx, c.epoch, topic, id)
	}
	if c.negotiated.epochs {
		return c.server.broker.CancelInEpoch(ctx, c.epoch, topic, id)
	}
	return c.server.broker.Cancel(ctx, topic, id)
}

// cancelFailure returns the client's error for a failed CANCEL: E_INVALID if a retry cannot help,
// and otherwise E_CANCEL_FAILED.
func cancelFailure(err error) *failure {
	topicRefused := errors.Is(err, queue.ErrNoAutoCreate) || errors.Is(err, queue.ErrNameConflict)
	if topicRefused || errors.Is(err, queue.ErrNoReplace) || errors.Is(err, queue.ErrNoField) {
		return fail(invalid, "CANCEL %v", err)
	}
	return fail(cancelFailed, "CANCEL failed %v", err)
}
