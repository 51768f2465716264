package journal

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A consumer may still be running a message that was revoked, and its key must stay blocked until that delivery ends,
// also under another leader. So an ordered cursor lists such a message as running, with the attempt and its deadline.
//
// That list stands beside the unfinished messages. The message is finished for all who do not ask for the list, such as
// backups, searches and earlier releases, so none of them can bring it back. Only its body stays on disk, which has the
// key. The next leader's channel gets it from ScanTried and Lend, as a revoked loan.
//
// A delivery that begins during the write of its cancel is listed one entry later, but before it is sent. If a replica
// has freed the body in between, ScanTried leaves the message out there, like a damaged one.

// stillRunning returns the change that finishes a message, and lists it as running.
func stillRunning(p pending) change { return change{pending: p, gone: true, running: true} }

func isRunning(one change) bool { return one.running }

// runningChanges returns the changes that list all messages of a set as running.
func runningChanges(s pendingSet) (changes []change) {
	for p := range s.all() {
		changes = append(changes, stillRunning(p))
	}
	return changes
}

// updateRunning applies sorted changes to the list of running messages. Any other change of a message takes it off. So
// does a replay that makes it unread again, even one by an earlier release.
func (c *cursorState) updateRunning(changes []change) {
	if c.running.count == 0 && !slices.ContainsFunc(changes, isRunning) {
		return
	}
	ofList := make([]change, len(changes))
	for i, one := range changes {
		ofList[i] = change{pending: one.pending, gone: !one.running}
	}
	c.running.update(ofList)
	dropFrom(&c.running, c.next)
}

// dropFrom removes the messages from a sequence number on.
func dropFrom(s *pendingSet, first uint64) {
	var gone []change
	for p := range s.between(first, noNumber) {
		gone = append(gone, removal(p))
	}
	s.update(gone)
}

// mayBeRunning reports whether a delivery of a message blocks its key now. Topic.mu is held.
func (c *Cursor) mayBeRunning(p pending) bool {
	return c.ordered && message.MayBeInFlight(p.attempts, p.due) && p.due > c.topic.clock().Now()
}

// planRunning returns a change for each message in gone, which is sorted, that a consumer may be running. Topic.mu is
// held.
func (c *Cursor) planRunning(gone []change) (changes []change) {
	if !c.ordered {
		return nil
	}
	for _, one := range gone {
		if l := c.lent.at(one.number); l != nil && c.mayBeRunning(l.pending) {
			changes = append(changes, stillRunning(l.pending))
		}
		for _, notRecovered := range []*pendingSet{&c.redeliver, &c.running} {
			if p, _ := notRecovered.get(one.number); c.mayBeRunning(p) {
				changes = append(changes, stillRunning(p))
			}
		}
	}
	return changes
}

// recordRevokedLoan is recordLoan for a revoked message, which the log has as finished. It records only whether a
// consumer may be running it. Topic.mu is held.
func (c *Cursor) recordRevokedLoan(l *loan, finished bool) {
	running := !finished && c.mayBeRunning(l.pending)
	if running || l.running {
		l.running, l.lastChange = running, c.recordChange(change{pending: l.pending, gone: true, running: running})
	}
}

// keepRunning lists a revoked message that the channel does not hold, if a consumer may be running it, and reports
// whether it has done so. Topic.mu is held.
func (c *Cursor) keepRunning(p pending) bool {
	if !c.mayBeRunning(p) {
		return false
	}
	c.running.add([]pending{p})
	c.recordChange(stillRunning(p))
	return true
}

// allRunning returns the revoked messages that a consumer may be running, with those that the channel holds. Topic.mu
// is held.
func (c *Cursor) allRunning() pendingSet {
	var lent []pending
	for id := range c.lent.revoked {
		if l := c.lent.get(id); l.running {
			lent = append(lent, l.pending)
		}
	}
	all := c.running.clone()
	all.add(lent)
	return all
}
