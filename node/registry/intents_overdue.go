package registry

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// The node that makes a change echoes it once (intents_echo.go). That is not enough if the change is committed after its request
// has failed, or if a lagging node misses the echo or restarts. So the group's leader echoes a committed delete while a
// live node still has the queue, and the create of a channel if no document has it. No other node may do that: its
// catalog could have a delete that a restore of the voters' disks has undone.
//
// Every node keeps track of such changes, so that a new leader knows them at once.

const (
	// overdueAfter is how long a change may lack its echo. With less, the leader often comes before the
	// author. With more, a lagging node fills a deleted queue for longer. It must be well below the
	// second for which a starting node waits for a voter that it does not reach.
	overdueAfter = 250 * time.Millisecond

	// repeatedEchoLife is the life of the leader's echo of a delete, which is renewed while it is needed. The
	// delete may be old, so its echo must neither look recent to RecentlyDeleted, nor last until disks from
	// before the delete are restored.
	repeatedEchoLife = 5 * time.Second

	// maxOverdue limits the names that are checked under one lock, and those that are echoed at a time.
	maxOverdue = 1000
)

// nameSet holds topics and channels, as subjects without a kind.
type nameSet map[subject]struct{}

// take removes and returns up to maxOverdue names.
func (set *nameSet) take() (some []subject) {
	for name := range *set {
		if len(some) == maxOverdue {
			return some
		}
		some = append(some, name)
		delete(*set, name)
	}
	*set = nameSet{} // an emptied map would stay as slow to read as at its largest
	return some
}

// overdueChanges holds the names of which some node may have missed a committed change.
type overdueChanges struct {
	// unchecked holds those that have come into question, and signal is signalled for each.
	unchecked nameSet
	signal    chan struct{}

	// missed holds those for which the last check has confirmed it.
	missed nameSet
}

// suspect schedules a check whether a live node has missed a committed change of a name. r.mu is held.
func (in *Intents) suspect(topic, channel string) {
	in.overdue.unchecked[subject{topic: topic, channel: channel}] = struct{}{}
	sleep.Signal(in.overdue.signal)
}

// suspectIfDeleted calls suspect if an entry of d says that its node has a queue which the catalog has deleted. r.mu is held.
func (in *Intents) suspectIfDeleted(d *document, s subject, e entry) {
	if e.deleted || !isOwnQueue(s.kind) {
		return
	}
	if i, found := in.r.index.catalog.intents.get(s.topic).find(Delete, s.channel); found && i.Covers(decodeStamped(e.value, d.owner).stamp) {
		in.suspect(s.topic, s.channel)
	}
}

// isOwnQueue reports whether entries of a kind say that a node itself has a topic or channel.
func isOwnQueue(kind byte) bool { return kind == kindTopic || kind == kindChannel }

// suspectQueuesOf calls suspectIfDeleted for all entries of a node that is back. While it is down, the deletes
// that it has missed cost nothing. r.mu is held.
func (in *Intents) suspectQueuesOf(d *document) {
	if !d.alive || len(in.r.index.catalog.deletes) == 0 {
		return
	}
	for k, e := range d.entries {
		if s, valid := parseKey(k); valid {
			in.suspectIfDeleted(d, s, e)
		}
	}
}

// missedChanges returns the committed delete of a name if a live node still has the queue, and its committed
// create if that is of a channel and has no echo. r.mu is held.
func (in *Intents) missedChanges(name subject) (list []Intent) {
	s := in.r.index.state(name.topic)
	if i, found := s.committed.find(Delete, name.channel); found && i.mesh.countsIn(in.r.index.mesh) {
		isStale := func(stmt statement) bool { return isOwnQueue(stmt.kind) && stmt.from.doc.alive && i.Covers(stmt.stamp) }
		if slices.ContainsFunc(s.name(name.channel).statements, isStale) {
			list = append(list, i)
		}
	}
	if i, inForce := s.intent(Create, name.channel); inForce && name.channel != "" && in.lacksEcho(i, 0) {
		list = append(list, i)
	}
	return list
}

// checkSuspects moves the unchecked names that a node has missed to missed, and reports whether that has any.
func (in *Intents) checkSuspects() bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	for left := len(in.overdue.unchecked); left > 0; left -= maxOverdue {
		in.checkNames(in.overdue.unchecked.take())
		in.r.mu.Unlock() // a start suspects the whole catalog, which must not hold up the node
		in.r.mu.Lock()
	}
	return len(in.overdue.missed) > 0
}

// checkNames adds the names that a node has missed to missed, and returns their changes that need an echo. r.mu is held.
func (in *Intents) checkNames(names []subject) (due []Intent) {
	for _, name := range names {
		for _, i := range in.missedChanges(name) {
			in.overdue.missed[name] = struct{}{}
			if in.lacksEcho(i, 2*overdueAfter) { // so that the next echo begins before this one ends
				due = append(due, i)
			}
		}
	}
	return due
}

// isEchoDue checks some of the missed names again, and reports whether any needs an echo.
func (in *Intents) isEchoDue() bool {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	return len(in.checkNames(in.overdue.missed.take())) > 0
}

// echoMissed echoes some of the missed changes. The caller has just confirmed that this node leads.
func (in *Intents) echoMissed() {
	in.r.mu.Lock()
	defer in.r.commitAndUnlock()
	for _, i := range in.checkNames(in.overdue.missed.take()) {
		if i.Kind == Create {
			in.echoIfMissing(Intent{Kind: Create, Topic: i.Topic}) // the topic outlives the channel
		}
		in.putEcho(i, repeatedEchoLife)
	}
}

// RepeatEchoes gossips the committed changes that live nodes have missed, until ctx is done. It does so only
// while leads reports that this node leads the group of all live nodes, and has all its commands.
func (c Catalog) RepeatEchoes(ctx context.Context, leads func(context.Context) bool) error {
	for sleep.Until(ctx, c.r.Intents.overdue.signal) {
		for c.r.Intents.checkSuspects() && sleep.For(ctx, overdueAfter) {
			if c.r.Intents.isEchoDue() && leads(ctx) {
				c.r.Intents.echoMissed()
			}
		}
	}
	return nil
}
