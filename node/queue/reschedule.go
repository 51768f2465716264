package queue

import "github.com/nsqmesh/nsqmesh/node/message"

// rescheduler is a Stream that can replace one certain message.
type rescheduler interface {
	// Reschedule stores a batch with one copy of the message old in its place, if that is still unfinished. It reports
	// whether a consumer got the old one first.
	Reschedule(old message.ID, batch []message.Message) (ran bool, _ error)
}

// Reschedule replaces the unfinished message old with m, which has the same body, if this node leads the topic's home. It
// fails like Put, but dedupe does not take m for a repeat. It reports whether a consumer got the old message first.
func (t *Topic) Reschedule(old message.ID, m message.Message) (ran bool, _ error) {
	if !replaces(t.Policy()) || !t.wantsJournal(t.Policy()) {
		return false, ErrNoReplace
	}
	r := &rescheduling{old: old}
	err := t.publish([]message.Message{m}, request{from: client, reschedules: r})
	return r.ran, err
}

// rescheduling is the state of one Reschedule.
type rescheduling struct {
	old message.ID
	ran bool
}

func (s *rescheduling) store(t *Topic, r *route, sink Stream, batch []message.Message) (err error) {
	home, isDurable := sink.(rescheduler)
	if !isDurable {
		return ErrNoReplace
	}
	if s.ran, err = home.Reschedule(s.old, batch); err != nil {
		return err
	}
	t.fields.replaced.Add(1)
	r.replaceInObservers(batch)
	return nil
}
