package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A worker without a connection outlives nodes. So its node reports each long job to the node that stores it, whose
// journal keeps a tag of the receipt with the deadline. The delivery is then held:
//
//	a new leader, or the next start   puts it in flight to a proxy, although no node claims it
//	a stop                            does not cut it off
//	a receipt with that tag           is taken here, if the worker's node cannot take it
//
// After a touch that came this way the delivery is reclaimed. The worker's node may still pass on an answer, but no longer
// knows whether the worker is alive.

const (
	// ReceiptGrace is the least time that a worker gets to touch a held delivery, once that is possible again.
	ReceiptGrace = 10 * time.Second

	// StallTime is how late a timer must be for the node to conclude that it has stalled, and has missed touches.
	StallTime = time.Second

	// leasePause is how long a timeout waits for a leader to learn whether it still leads.
	leasePause = 250 * time.Millisecond
)

// Reports tells the node that stores some messages about their deliveries. It travels between nodes.
type Reports struct {
	// Outcome is Kept if the workers' node says that it has the jobs. Otherwise it is a worker's own answer: Touched,
	// Finished, Requeued, Rejected or Postponed.
	Outcome Outcome `json:"outcome"`

	// Node is the id of the workers' node, for Kept. It is empty at that node itself.
	Node string `json:"node,omitempty"`

	// Worker names the sender of an answer. Error and Trace describe a failure, and are cleaned.
	Worker string `json:"worker,omitempty"`
	Error  string `json:"error,omitempty"`
	Trace  string `json:"trace,omitempty"`

	Jobs []Report `json:"jobs"`
}

// IsFinal reports whether the outcome ends the deliveries.
func (all *Reports) IsFinal() bool { return all.Outcome != Kept && all.Outcome != Touched }

// Report is about one delivery.
type Report struct {
	ID      message.ID `json:"id"`
	Attempt uint16     `json:"attempt"`

	// Timestamp distinguishes messages that share an id, and Worker is the name of the job's worker. A report with the
	// outcome Kept has both until its node learns that the job is held. From then on, Tag identifies the job.
	Timestamp int64  `json:"timestamp,omitempty"`
	Worker    string `json:"worker,omitempty"`

	// Tag tells the receipts of one attempt apart. It is not 0.
	Tag uint16 `json:"tag"`

	// Time is the time until the timeout for Kept and Touched, and otherwise the delay.
	Time time.Duration `json:"time,omitempty"`

	// IsDefault is set for a delay that applies only if the policy has none.
	IsDefault bool `json:"default,omitempty"`

	// Renew makes MaxMsgTimeout count from now.
	Renew bool `json:"renew,omitempty"`

	// IsOrphan is set if the worker's node has stopped or restarted, and so will never claim the delivery.
	IsOrphan bool `json:"orphan,omitempty"`
}

// Reported says what a node has made of a Report. Among the results of several nodes the highest counts. Nodes exchange
// it as a number, so the values must not change.
type Reported uint8

// The results of a Report.
const (
	NotHere        Reported = iota
	NotKnownYet             // the node may have the delivery soon
	WasInterrupted          // the node does not store the job, but knows that its worker should end it
	Applied
	Held        // it is applied, and the delivery is held
	Interrupted // it is applied, and the worker should end the job
)

// TakeReports applies the reports about deliveries that this node stores, and returns a result for each. If they end
// deliveries, it returns when the journals have stored that, because no node remembers those answers for a next leader.
func (c *Channel) TakeReports(all Reports) []Reported {
	q := &c.contents
	results := make([]Reported, len(all.Jobs))
	isFinal := all.IsFinal()
	var requeue []message.Message
	written := map[message.Origin]Store{}
	c.mu.Lock()
	_, now := q.clock()
	isRecovering, inDoubt := c.isRecovering(), q.originsWithoutLease()
	aliased := c.resolveAliases(&all)
	for i, r := range all.Jobs {
		f, slot := c.reportedFlight(&all, r, aliased)
		switch {
		case f == nil && !isFinal && c.recovery.interruptions().names(r, now):
			results[i] = WasInterrupted
		case c.exiting, f == nil && isRecovering, f != nil && slices.Contains(inDoubt, f.message.Origin):
			results[i] = NotKnownYet
		case f == nil:
		case isFinal:
			written[f.message.Origin] = q.storeOf(f.message.Origin).Store
			results[i], requeue = Applied, c.endByReceipt(slot, &all, r, requeue)
			all.Trace = "" // one example is enough
		default:
			results[i] = c.hold(slot, &all, r, now)
		}
	}
	q.requeueAndUnlock(requeue)
	for _, s := range written {
		if s.Flush() != nil {
			return slices.Repeat([]Reported{NotKnownYet}, len(results))
		}
	}
	return results
}

// isRecovering reports whether deliveries of an earlier leader or start may be missing among those in flight. c.mu is held.
func (c *Channel) isRecovering() bool {
	return c.pausedBy&joining != 0 || slices.ContainsFunc(c.contents.stores, func(s store) bool { return s.recovering })
}

// resolveAliases finds the messages whose receipts have an alias, because another job had their id. It returns their ids in
// flight by those aliases, and mostly nil. c.mu is held.
func (c *Channel) resolveAliases(all *Reports) map[message.ID]message.ID {
	if !slices.ContainsFunc(all.Jobs, func(r Report) bool { return r.ID&aliasBit != 0 }) {
		return nil
	}
	tags, timestamps := map[uint16]bool{}, map[int64]bool{} // they spare the hash of most bodies
	for _, r := range all.Jobs {
		if r.ID&aliasBit != 0 {
			tags[r.Tag], timestamps[r.Timestamp] = true, true
		}
	}
	ids := map[message.ID]message.ID{}
	for f := range c.contents.inFlight.all {
		if m := &f.message; f.isOwn() && (tags[message.HeldTag(m.Due)] || timestamps[m.Timestamp]) {
			ids[aliasOf(m)] = f.id
		}
	}
	return ids
}

// reportedFlight returns the delivery that a report is about and its slot, or nil. aliased is the result of resolveAliases.
// c.mu is held.
func (c *Channel) reportedFlight(all *Reports, r Report, aliased map[message.ID]message.ID) (*flight, uint32) {
	ids := []message.ID{r.ID, (r.ID + 1) | aliasBit} // a proxy uses the second if the consumer is on this node
	id, isAlias := aliased[r.ID]
	if isAlias {
		ids = append(ids[:0], id)
	}
	for _, id := range ids {
		f, slot := c.contents.inFlight.get(id)
		if f == nil || !f.isOwn() || f.consumer.forDeadLetters || (f.message.ID != r.ID && !isAlias) || f.message.Attempts != r.Attempt {
			continue
		}
		isOfItsNode := all.Outcome == Kept && f.message.Timestamp == r.Timestamp && f.mayBeAt(all.Node)
		if isOfItsNode || (f.isHeld() && message.HeldTag(f.message.Due) == r.Tag) {
			return f, slot
		}
	}
	return nil, 0
}

// mayBeAt reports whether a polling worker of a node may have the delivery. An empty id means this node. A postponement
// or a replay repeats an attempt, so another node's report may be about an earlier delivery.
func (f *flight) mayBeAt(node string) bool {
	if f.consumer.isProxy() {
		return !f.isHeld()
	}
	if other, isNode := f.consumer.consumer.(nodeConsumer); isNode {
		return other.NodeID() == node
	}
	return node == "" && f.consumer.polls
}

// isHeld reports whether this node's journal has the tag of the delivery's receipt.
func (f *flight) isHeld() bool { return f.message.Durable() && message.IsHeld(f.message.Due) }

// isReclaimed reports whether only this node can tell whether the worker of a delivery is alive. c.mu is held.
func (c *Channel) isReclaimed(f *flight) bool {
	return f.hasDetails && c.contents.inFlight.detailsOf(f).reclaimedAt != 0
}

// hold gives a delivery the time that a report names, and stores that with the tag of its receipt. c.mu is held.
func (c *Channel) hold(slot uint32, all *Reports, r Report, now int64) Reported {
	q := &c.contents
	f := q.inFlight.at(slot)
	deadline := now + int64(min(r.Time, c.options.MaxMsgTimeout))
	q.inFlight.annotate(f, func(d *flightDetails) {
		if r.Renew {
			d.restarted = now
		}
		d.bypassesNode, d.isOrphan = all.Outcome == Touched, d.isOrphan || r.IsOrphan
		if d.worker == "" && r.Worker != "" {
			d.worker = Failure{Worker: r.Worker}.Cleaned().Worker
		}
		if r.ID != f.message.ID {
			d.alias = r.ID
		}
	})
	if all.Outcome == Touched {
		c.reclaim(f, all.Worker, now)
		deadline = min(deadline, q.inFlight.timeoutStart(f)+int64(c.options.MaxMsgTimeout))
	}
	if f.message.Durable() && !requeuesOnDisconnect(c.policy) && !seeded.Sometimes(seeded.ForgetHeld, 1) {
		due := message.HeldUntil(deadline+q.clockDiff, r.Tag)
		if due > f.message.Due || message.HeldTag(f.message.Due) != r.Tag {
			f.message.Due = due
			q.answerJournal(&f.message, Kept)
		}
	}
	if all.Outcome == Touched || (deadline > f.deadline && (!f.abandoned || c.isReclaimed(f))) {
		q.inFlight.setDeadline(slot, deadline)
		q.timer.set(now, deadline)
	}
	switch {
	case c.isInterrupted(f, now):
		return Interrupted
	case f.isHeld():
		return Held
	}
	return Applied
}

// reclaim records that a delivery's worker was alive at a time, whatever its node has said or will say. c.mu is held.
func (c *Channel) reclaim(f *flight, worker string, now int64) {
	c.contents.inFlight.annotate(f, func(d *flightDetails) {
		d.reclaimedAt, d.failure = max(now, 1), Failure{ID: d.failure.ID, Worker: d.failure.Worker}
		if f.consumer.zone == remote { // it only stands in for the worker
			d.failure.Worker = cmp.Or(d.failure.Worker, d.worker, worker)
		}
	})
	if p, isProxy := f.consumer.consumer.(*proxy); isProxy {
		delete(p.unclaimed, f.id)
	}
	f.abandoned = false
}

// endByReceipt applies a worker's last answer to a held delivery. c.mu is held.
func (c *Channel) endByReceipt(slot uint32, all *Reports, r Report, requeue []message.Message) []message.Message {
	q := &c.contents
	f := q.inFlight.at(slot)
	defer f.consumer.capacityChanged()
	c.reclaim(f, all.Worker, q.monotonic())
	if all.Outcome == Finished {
		c.counts.finishes++
		return c.endDelivery(slot, byClaimedFinish, 0, requeue)
	}
	why := q.inFlight.failure(f, all.Outcome)
	why.Error = all.Error
	q.inFlight.explain(f, why.Cleaned())
	if all.Trace != "" && all.Outcome != Postponed {
		c.keepTrace(f, why.Worker, exampleOf(why, all.Trace))
	}
	if r.IsDefault && c.retryDelay(&f.message, 0) > 0 {
		r.Time = 0
	}
	by, delay := c.causeOfRequeue(&f.message, all.Outcome, r.Time)
	return c.endDelivery(slot, by, delay, requeue)
}

// Renew makes MaxMsgTimeout count from now for messages in flight to this consumer. The source node of a relayed one
// learns that from a Report.
func (s *Subscription) Renew(ids []message.ID) {
	c := s.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.contents.monotonic()
	for _, id := range ids {
		if f, _, err := s.flightOf(id); err == nil {
			c.contents.inFlight.markRestarted(f, now)
		}
	}
}

// excuseTimeout moves a deadline that has passed, if this node may have missed the worker's touches, and reports whether
// it has. c.mu is held.
func (c *Channel) excuseTimeout(slot uint32, now int64) bool {
	q := &c.contents
	switch f := q.inFlight.at(slot); {
	case f.isHeld() && now-f.deadline > int64(StallTime):
		c.reclaim(f, "", now)
		q.inFlight.setDeadline(slot, now+int64(ReceiptGrace))
	case f.message.Durable() && c.isLastAttempt(&f.message) && slices.Contains(q.originsWithoutLease(), f.message.Origin):
		// Another leader may have the answer, and a dead letter cannot be taken back.
		wasAbandoned := f.abandoned
		q.inFlight.setDeadline(slot, now+int64(leasePause))
		f.abandoned = wasAbandoned
	default:
		return false
	}
	return true
}
