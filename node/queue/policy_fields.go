package queue

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/absence"
)

// ErrNoField refuses a batch in which a body lacks the key or the id that the policy requires.
var ErrNoField = errors.New("missing field")

// fieldChecks applies require-fields, dedupe, replace and unique to the publishes of a topic's clients, and
// counts the results. See api.Topic.
type fieldChecks struct {
	// refused counts the publishes that lacked a required field, duplicates the messages that dedupe
	// or unique left out, and withoutID those that were stored without an id.
	refused, duplicates, withoutID atomic.Int64

	// replaced and cancelled count the messages that a later publish or a cancel has revoked.
	replaced, cancelled atomic.Int64

	// otherBodies counts the duplicates whose body differed from the original's, and forgotten the
	// ids that were evicted before their dedupe-window ended.
	otherBodies, forgotten incidents

	// absences notices a field that the policy names and no published body has.
	absences absence.Tracker
}

// requireFields applies require-fields to the key of each message and, if withIDs is set, to its ids.
func requireFields(p *policy.Limits, batch []message.Message, withIDs bool) error {
	if p == nil || !p.RequireFields {
		return nil
	}
	for i := range batch {
		if part, missing := p.MissingField(batch[i].Body); missing && (withIDs || part == p.Key) {
			return fmt.Errorf("%w: message %d of %d has no value for %v (%s)", ErrNoField, i+1, len(batch), part, policy.RequireFields)
		}
	}
	return nil
}

// publishOnce stores the messages of a batch that are no duplicates, and returns them.
func (f *fieldChecks) publishOnce(sink Stream, batch []message.Message) ([]message.Message, error) {
	once, err := sink.PublishOnce(batch)
	if err != nil {
		return nil, err
	}
	otherBodies := 0
	for i := range batch {
		if batch[i].Repeat() == message.OtherBody {
			otherBodies++
		}
	}
	f.duplicates.Add(int64(len(batch) - len(once.Stored)))
	f.withoutID.Add(int64(once.WithoutID))
	f.replaced.Add(int64(once.Replaced))
	f.otherBodies.add(otherBodies)
	f.forgotten.add(once.Forgotten)
	return once.Stored, nil
}

// addStats fills in the topic's statistics for require-fields, dedupe, replace and unique.
func (f *fieldChecks) addStats(s *api.Topic, r *route) {
	if r.policy != nil && !r.homeIsRemote {
		s.MissingFields = f.absences.Missing(r.policy, incidentLasts)
	}
	s.RefusedWithoutField, s.Duplicates, s.WithoutID = f.refused.Load(), f.duplicates.Load(), f.withoutID.Load()
	s.OtherBodies, s.OtherBodiesLately = f.otherBodies.read()
	s.ForgottenIDs, s.ForgottenIDsLately = f.forgotten.read()
	s.ReplacedCount, s.CancelledCount = f.replaced.Load(), f.cancelled.Load()
	if r.sink != nil {
		s.JobIDs, s.RememberedIDs = r.sink.JobIDs(), r.sink.RememberedIDs()
	}
}

// incidents counts something that needs attention while it goes on.
type incidents struct {
	count atomic.Int64

	// last is when count last rose, or nil.
	last atomic.Pointer[time.Time]
}

// incidentLasts is how long an incident counts as recent. If it is shorter, alerts come and go; if
// it is longer, they outlast the fix.
const incidentLasts = 10 * time.Minute

func (in *incidents) add(n int) {
	if n > 0 {
		now := time.Now()
		in.count.Add(int64(n))
		in.last.Store(&now)
	}
}

// read returns the number of incidents so far, and whether one came within incidentLasts.
func (in *incidents) read() (count int64, lately bool) {
	last := in.last.Load()
	return in.count.Load(), last != nil && time.Since(*last) < incidentLasts
}

// Unfinished calls yield with the messages of the topic queue and of each permanent channel, until
// that returns false. It skips what it cannot read.
func (t *Topic) Unfinished(yield func(*message.Message) bool) {
	all := []Scanner{t.queue.each(everything)}
	for _, c := range t.Channels() {
		if !c.Ephemeral() {
			all = append(all, c.contents.each(everything))
		}
	}
	scanInTurn(all).readable(yield)
}
