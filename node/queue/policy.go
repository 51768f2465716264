package queue

import (
	"cmp"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/internal/parallel"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Enforce calls Options.Policy again for every topic and applies the result.
func (b *Broker) Enforce() { EnforceAll(b.Topics()) }

// PoliciesChanged applies a change of policies to the topics that are being opened. The caller then looks up the others,
// and enforces it on those.
func (b *Broker) PoliciesChanged() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.policyChanges++
	b.PersistSoon() // a new topic may now leave its journal
}

// EnforceAll calls Enforce for several topics at once.
func EnforceAll(topics []*Topic) {
	const together = 512 // topics that share a write to a journal
	parallel.Map(topics, together, func(t *Topic) struct{} {
		t.Enforce()
		return struct{}{}
	})
}

func dropsOldest(p *policy.Limits) bool { return p != nil && p.DropOldest && p.MaxDepth > 0 }

// enforceRetry is the pause after a journal could not be opened or left. A shorter one fills the
// log; a longer one refuses publishes after the disk has recovered.
const enforceRetry = time.Second

// Enforce fetches the topic's current policy, and applies it to its journals and channels. It
// retries after a failure.
func (t *Topic) Enforce() {
	t.enforcing.Lock()
	defer t.enforcing.Unlock()
	if t.route.Load().exiting {
		return
	}
	p := t.options.Policy(t.name)
	restoreBegins := restoring(p) && !restoring(t.Policy())
	err := t.openJournals(p)
	if restoreBegins { // the restore checks next that the topic is empty
		t.AwaitPublishers()
	}
	for _, c := range t.Channels() {
		own := c.policyUnder(p)
		c.mu.Lock()
		if !c.retains {
			c.retainsSince = c.contents.monotonic()
		}
		c.setPolicy(own)
		c.unlockAndDispatch()
	}
	t.trimIfRefusing()
	if hasJobIDs(p) && t.Away() && t.hasPublishers() {
		go t.settleAfterPublishers()
	}
	t.startMigration()                         // moves older messages into the journal of a durable topic
	err = errors.Join(err, t.durable.Settle()) // releases what only earlier policies needed
	if err != nil && !t.route.Load().exiting {
		t.options.Log.Error("failed to make a topic durable or ordinary, retrying", "topic", t.name, "err", err)
		time.AfterFunc(enforceRetry, t.Enforce)
	}
}

// settleAfterPublishers sends the jobs that are still being stored under an earlier policy to the topic's home, where
// alone their ids count. It does without AwaitPublishers, which would hold up the publishes that this node only
// passes on for as long as its disk stalls.
func (t *Topic) settleAfterPublishers() {
	const pause = 50 * time.Millisecond
	for t.hasPublishers() && !t.route.Load().exiting {
		time.Sleep(pause)
	}
	t.enforcing.Lock()
	defer t.enforcing.Unlock()
	if !t.route.Load().exiting && t.durable.Settle() != nil {
		time.AfterFunc(enforceRetry, t.Enforce) // that logs the error if it recurs
	}
}

// hasPublishers reports whether a publish is in progress. It never blocks.
func (t *Topic) hasPublishers() bool {
	if !t.publishing.TryLock() {
		return true
	}
	t.publishing.Unlock()
	return false
}

// setPolicy makes the channel follow a policy. c.mu is held.
func (c *Channel) setPolicy(p *policy.Limits) {
	if !names.Tail(c.name) { // a tail has only copies, which must not become dead letters
		c.policy = p
		c.retains = p != nil && p.Retains()
		c.setRetries()
		c.setThrottle()
		c.setKeys(p)
	}
}

// policyUnder returns the channel's effective policy, given that of its topic.
func (c *Channel) policyUnder(ofTopic *policy.Limits) *policy.Limits {
	return cmp.Or(c.options.ChannelPolicy(c.topic, c.name), ofTopic)
}

// filterOut finishes a message that the channel's filter rejects, and reports whether it did. A
// message whose field is missing or cannot be compared passes, and is counted once as unfiltered.
// c.policy is not nil, and c.mu is held.
func (c *Channel) filterOut(m *message.Message) bool {
	if c.policy.Filter.IsZero() {
		return false
	}
	passes, hasField := c.policy.Filter.Passes(m.Body)
	if !hasField && m.Attempts == 0 {
		c.counts.unfiltered++
	}
	if seeded.Sometimes(seeded.FilterFieldless, 1) && !hasField {
		passes = false
	}
	if !passes {
		c.counts.lost.Filtered++
		c.contents.trace().Report(invariants.Filtered, m.Body)
		c.contents.answerJournal(m, Finished)
	}
	return !passes
}

// readSize returns how many messages to read from a store for consumers that have room for n. A
// filter may leave out nearly all, and each would then cost a read of its own. c.mu is held.
func (c *Channel) readSize(n int) int {
	if n > 0 && c.policy != nil && !c.policy.Filter.IsZero() {
		return maxWanted
	}
	return n
}
