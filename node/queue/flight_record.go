package queue

import (
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/attempts"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A channel records how its deliveries end, for users who ask what became of a job. It records all
// failures and retries. It records a first success only if the topic retains its messages, because
// that is nearly every delivery, and only then can the message still be found by its text.

// records returns the channel's records, which it allocates on first use. c.mu is held.
func (c *Channel) records() *attempts.Records {
	if c.recorded == nil {
		c.recorded = c.options.attempts.NewRecords()
	}
	return c.recorded
}

// firstRecordedSuccess returns the lowest attempt whose success may be recorded. c.mu is held.
func (c *Channel) firstRecordedSuccess() uint16 {
	if c.retains || c.hasPostponed {
		return 1
	}
	return 2
}

// isDroppedByRelay reports whether another node has said that its FIN for f is no worker's. c.mu is held.
func (c *Channel) isDroppedByRelay(f *flight) bool {
	return f.hasDetails && c.contents.inFlight.detailsOf(f).failure.Outcome == Dropped
}

// recordSuccesses records deliveries that the consumer has finished. c.mu is held.
func (s *Subscription) recordSuccesses(finished *attempts.Successes) {
	if c := s.channel; !c.ended {
		c.records().AddSuccesses(finished, s.ending(api.AttemptFinished), c.retains)
	}
}

// recordEnd records a delivery that endDelivery ends. c.mu is held.
func (c *Channel) recordEnd(f *flight, e *ending) {
	if e.recordedAs == "" || f.consumer.forDeadLetters || c.ended {
		return
	}
	isFirstSuccess := e.outcome == Finished && f.message.Attempts <= 1 && !c.recorded.WasPostponed(f.message.ID)
	if isFirstSuccess && !c.retains {
		return
	}
	c.hasPostponed = c.hasPostponed || e.outcome == Postponed
	now := c.contents.monotonic()
	report := c.reportOf(f, e.recordedAs, now)
	if e.isError && f.isOwn() {
		report.ListedAs = e.outcome.Reason()
	}
	c.records().Add(&report, now)
}

// ending describes a delivery to s of which nothing more is known than its outcome.
func (s *Subscription) ending(outcome string) attempts.Ending {
	e := attempts.Ending{Outcome: outcome, Worker: s.worker, IsOverHTTP: s.polls}
	if s.zone != remote {
		return e
	}
	e.Role, e.IsStandIn = attempts.Source, true
	if s.isProxy() {
		e.Role = attempts.Adopted
	} else if node, isNode := s.consumer.(nodeConsumer); isNode {
		e.NodeID = node.NodeID()
	}
	return e
}

// reportOf describes a delivery with an outcome. If that only says that no answer has come, and the
// flight shows why, the report has that cause instead. c.mu is held.
func (c *Channel) reportOf(f *flight, outcome string, now int64) attempts.Report {
	r := attempts.Report{
		Ending: f.consumer.ending(outcome), ID: f.message.ID, Published: f.message.Timestamp, Attempt: f.message.Attempts,
		Age: time.Duration(now - f.delivered), Took: time.Duration(now - f.delivered),
	}
	why := c.contents.inFlight.failure(f, TimedOut)
	r.IsStandIn = r.IsStandIn && why.Worker == r.Worker
	r.Worker, r.Error = why.Worker, why.Error
	isProxysOwn := r.Role == attempts.Adopted && why.ID == f.id // no worker has seen that alias
	if why.ID != r.ID && !isProxysOwn {
		r.Alias = why.ID
	}
	isUnanswered := outcome == api.AttemptRunning || outcome == api.AttemptTimedOut || outcome == api.AttemptCutOff
	if isUnanswered && !f.isRunning() {
		r.Outcome = c.whyAbandoned(f, &r.Ending)
	}
	if isUnanswered && f.abandoned {
		r.Took = time.Duration(c.contents.inFlight.abandonedAt(f) - f.delivered)
	}
	if r.Outcome == api.AttemptRunning || r.Outcome == api.AttemptFinished {
		r.Error = "" // a stopping node explains its jobs in advance
	}
	return r
}

// whyAbandoned returns the outcome of a delivery that no worker has any more. c.mu is held.
func (c *Channel) whyAbandoned(f *flight, e *attempts.Ending) string {
	switch {
	case c.isCutOff(f):
		return api.AttemptCutOff
	case e.Role == attempts.Adopted:
		return api.AttemptUnclaimed
	case e.IsStandIn: // a node that is up names the worker that it has lost
		return api.AttemptNodeLost
	case e.Error == disconnected:
		return api.AttemptDisconnected
	}
	return api.AttemptTimedOut // a worker over HTTP has no connection, and is given up at its timeout
}

// Attempts returns, by channel, what this node knows about the deliveries of the messages with the
// sorted ids: those that have ended, and those in flight. An empty channel means all that a search
// reads. It shortens reach to the time for which these channels lack no record.
func (t *Topic) Attempts(channel string, ids []message.ID, reach *attempts.Reach) map[string][]attempts.Report {
	all, r := map[string][]attempts.Report{}, t.route.Load()
	for _, c := range r.channels {
		if !r.isSearched(c.name, channel) {
			continue
		}
		if reports := c.attemptsOf(ids, reach); len(reports) > 0 {
			all[c.name] = reports
		}
	}
	return all
}

// attemptsOf is Topic.Attempts for one channel. It holds c.mu throughout, so that a delivery which ends
// meanwhile is reported once.
func (c *Channel) attemptsOf(ids []message.ID, reach *attempts.Reach) []attempts.Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.contents.monotonic()
	reports := c.recorded.Find(ids, now, reach)
	if c.retains && c.retainsSince != 0 {
		reach.FirstSuccesses = min(reach.FirstSuccesses, time.Duration(now-c.retainsSince))
	}
	for _, id := range ids {
		if f, _ := c.contents.inFlight.get(id); f != nil && !f.consumer.forDeadLetters {
			r := c.reportOf(f, api.AttemptRunning, now)
			r.IsInFlight = true
			reports = append(reports, r)
		}
	}
	return reports
}

// AttemptsReach returns the first value of reach for Topic.Attempts: the time since the node's start.
func (b *Broker) AttemptsReach() attempts.Reach { return b.options.attempts.Reach() }

// Errors returns the latest different failures of this node's messages, the newest first.
func (c *Channel) Errors() []api.Failure { return c.Failures().Errors }

// Failures is Errors, together with the counts from which those of several nodes can be summed up.
func (c *Channel) Failures() api.Failures {
	c.mu.Lock()
	records := c.recorded
	c.mu.Unlock()
	return records.Failures(c.contents.monotonic())
}
