package queue

import (
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ErrNoReplace refuses a find or a cancel in a topic whose messages have no ids, and a reschedule without replace.
var ErrNoReplace = errors.New("the topic's policy lacks the setting replace or unique, which names the id of a message")

// uniqueError is the ErrNoReplace of a reschedule under unique, where a job keeps its place and its due time.
type uniqueError struct{}

func (uniqueError) Error() string {
	return "a job of a topic with unique cannot be rescheduled; cancel it, and publish it again"
}
func (uniqueError) Unwrap() error { return ErrNoReplace }

// JobStream is the part of a Stream that knows the ids of its unfinished messages, if the policy has replace or unique.
type JobStream interface {
	// Resolve returns the form of field.Field.Value in which the job with an id is known.
	Resolve(field.TypedID) (string, error)

	// Cancel durably finishes the messages with an id in that form, and counts them. With interrupt it calls
	// Channel.Interrupt for those that channels have.
	Cancel(id string, interrupt bool) (messages int, _ message.Cancellation, _ error)

	// JobIDs returns how many ids are in memory.
	JobIDs() int64

	// CountReplacing returns how many messages of a batch would replace another or, under unique, be left
	// out. Those add no job to the topic, so max-depth does not count them.
	CountReplacing(batch []message.Message) int64

	// Reschedule stores a batch with one copy of the message old in its place, if that is still
	// unfinished. It reports whether a consumer got the old one first.
	Reschedule(old message.ID, batch []message.Message) (ran bool, _ error)
}

func replaces(p *policy.Limits) bool { return p != nil && !p.Replace.IsZero() }

func hasJobIDs(p *policy.Limits) bool { return p != nil && (!p.Replace.IsZero() || !p.Unique.IsZero()) }

// Cancel removes the unfinished messages with an id from all channels, if this node leads the
// topic's home. It fails like Put, except that no limit refuses it.
func (t *Topic) Cancel(typed string) (message.Cancellation, error) { return t.cancel(typed, false) }

// Interrupt is like Cancel, and also asks the workers over HTTP to end the jobs that are running.
func (t *Topic) Interrupt(typed string) (message.Cancellation, error) {
	for _, c := range t.route.Load().consuming {
		c.awaitRecovery()
	}
	return t.cancel(typed, true)
}

func (t *Topic) cancel(typed string, interrupt bool) (message.Cancellation, error) {
	t.publishing.RLock()
	defer t.publishing.RUnlock()
	r := t.route.Load()
	if err := t.checkState(r, r.sink, &request{from: client}); err != nil {
		return message.NotFound, err
	}
	sink := r.sink
	if !hasJobIDs(r.policy) || sink == nil {
		return message.NotFound, ErrNoReplace
	}
	wanted, err := r.policy.JobField().ParseID(typed)
	if err != nil {
		return message.NotFound, fmt.Errorf("%w: %w", ErrNoField, err)
	}
	id, err := sink.Resolve(wanted)
	if err != nil {
		return message.NotFound, err
	}
	n, outcome, err := sink.Cancel(id, interrupt)
	if err != nil {
		return message.NotFound, err
	}
	t.fields.cancelled.Add(int64(n))
	t.cancelInObservers(r, id)
	return outcome, nil
}

// ChargeIDs states to the memory budget how many bytes the ids of jobs take.
func (t *Topic) ChargeIDs(bytes int64) {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	t.queue.ofTopic.idBytes = bytes
	t.queue.charge()
}

// errNoRoomForIDs is the ErrFull of RoomForIDs.
var errNoRoomForIDs = fmt.Errorf("%w", ErrFull)

// RoomForIDs returns ErrFull unless the ids of jobs may take more bytes. They may stay for a
// year, so they stop growing long before they would hold up the deliveries of other topics.
func (t *Topic) RoomForIDs(more int64) error {
	t.queue.mu.Lock()
	budget, bytes := t.options.budget, t.queue.idIndex()+more
	t.queue.mu.Unlock()
	fullOfOthers := budget.FullForIndexes() && !budget.Crowds(bytes)
	if budget.Spares(bytes) || fullOfOthers {
		return nil
	}
	setting := policy.UniqueSetting
	if replaces(t.Policy()) {
		setting = policy.ReplaceSetting
	}
	return fmt.Errorf("%w: topic %s has as many unfinished ids as this node's memory allows (%s)", errNoRoomForIDs, t.name, setting)
}

// Reschedule replaces the unfinished message old with m, which has the same body, if this node leads
// the topic's home. It fails like Put, but dedupe does not take m for a repeat. It reports whether a
// consumer got the old message first.
func (t *Topic) Reschedule(old message.ID, m message.Message) (ran bool, _ error) {
	switch p := t.Policy(); {
	case !hasJobIDs(p) || !t.wantsJournal(p):
		return false, ErrNoReplace
	case !replaces(p):
		return false, uniqueError{}
	}
	r := &rescheduling{old: old}
	err := t.publish([]message.Message{m}, request{from: client, reschedules: r})
	return r.ran, err
}

// rescheduling is the state of one Reschedule.
type rescheduling struct {
	// old is the id of the message to replace.
	old message.ID

	// ran is the result: whether a consumer got that message first.
	ran bool
}

// store writes the batch in place of the old message, and records in s.ran whether a consumer got
// the old message first.
func (s *rescheduling) store(t *Topic, r *route, sink Stream, batch []message.Message) (err error) {
	if s.ran, err = sink.Reschedule(s.old, batch); err != nil {
		return err
	}
	t.fields.replaced.Add(1)
	r.replaceInObservers(batch)
	return nil
}
