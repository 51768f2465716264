package queue

import (
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// Obstacle returns why a publish would be refused now, or nil, by checking a dummy message. It stores and counts
// nothing.
func (t *Topic) Obstacle() error {
	r := t.route.Load()
	return t.admit(r, r.sink, []message.Message{{Body: "x"}}, client)
}

// admit returns why the topic cannot take a batch in its present state, or nil. A transfer from another node was
// accepted there already, so the policy's limits do not apply to it.
func (t *Topic) admit(r *route, sink Stream, batch []message.Message, from publisher) error {
	if err := t.checkState(r, sink, from); err != nil {
		return err
	}
	switch {
	case len(r.owed) > 0: // a channel that should get the batch is missing here
		return r.owedError()
	case r.policy != nil && from != otherNode:
		if err := t.checkPolicy(r, batch, from); err != nil {
			return err
		}
	}
	if from != client {
		return nil
	}
	if err := t.checkMemory(r, batch); err != nil {
		return err
	}
	return t.checkSpace(r, sink, batch)
}

// checkState returns why the topic can write nothing on this node now, or nil.
func (t *Topic) checkState(r *route, sink Stream, from publisher) error {
	switch {
	case r.exiting, from == client && !r.durable && t.options.stopping.Load(): // a stop closes memory topics first
		return ErrExiting
	case restoring(r.policy) && from != otherNode:
		return CheckOpen(t.name, r.policy)
	case r.refusal != nil && from == client:
		return r.refusal
	case r.away && from == client && !seeded.Sometimes(seeded.StoreLocally, 3):
		return ErrAway // the topic's home is elsewhere
	case sink != nil || !r.unavailable:
		return nil
	case r.policy != nil && r.policy.Replicas > 1:
		return ErrNotLeader
	}
	return ErrNoJournal
}

// noteRefusal counts the error of a batch, and returns it.
func (t *Topic) noteRefusal(err error) error {
	if errors.Is(err, ErrNoField) { // the fault is the publisher's, so Options.NotStored is not told
		t.fields.refused.Add(1)
		return err
	}
	if errors.Is(err, ErrFull) {
		t.refusals.Add(1)
	}
	if errors.Is(err, errNoRoomForIDs) {
		t.options.shortage.refused.note()
	}
	if t.options.NotStored != nil {
		t.options.NotStored(t.name, err)
	}
	return err
}

// checkPolicy refuses a batch that would exceed max-defer or max-depth. The route has a policy.
func (t *Topic) checkPolicy(r *route, batch []message.Message, from publisher) error {
	p := r.policy
	if err := t.checkDelays(p, batch); err != nil {
		return err
	}
	if p.MaxDepth == 0 || p.DropOldest {
		return nil
	}
	err := t.checkDepth(r, int64(len(batch)))
	jobs, knowsIDs := r.sink.(replacer)
	if err == nil || from != client || !knowsIDs { // only a client's messages replace others
		return err
	}
	if added := int64(len(batch)) - jobs.CountReplacing(batch); added > 0 {
		return t.checkDepth(r, added)
	}
	return nil
}

// replacer is a Stream that knows how many messages of a batch would replace another. Those add no job to the topic, so
// max-depth does not count them.
type replacer interface {
	CountReplacing(batch []message.Message) int64
}

func (t *Topic) checkDelays(p *policy.Limits, batch []message.Message) error {
	if p == nil || p.MaxDefer <= 0 {
		return nil
	}
	latest := t.Clock().Now() + int64(p.MaxDefer)
	for i := range batch {
		if batch[i].Due > latest {
			return fmt.Errorf("%w: topic %s may defer a message by %v (max-defer)", ErrTooLate, t.name, p.MaxDefer)
		}
	}
	return nil
}
