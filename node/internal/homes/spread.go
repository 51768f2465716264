package homes

import (
	"cmp"
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// Each permanent node should have about as many homes as the others. A replicated home counts for the owner of its
// journal, whoever leads it, so a failover or a restart changes no number. All nodes count the same records, and only
// the one with the most homes gives some away. Each such move leaves the mesh more even. It may have several idle
// topics, whose handovers nobody notices, but only one that is busy.

const (
	// calmTime is how long the members must stay the same before homes are spread, so that nodes which
	// come together count together.
	calmTime = 30 * time.Second

	// spreadPause is the time between two moves. A backup needs a moment without one.
	spreadPause = time.Second

	// censusPause is the time between two counts while there is nothing to move.
	censusPause = 5 * time.Second

	// censusTopics bounds the cost of counting: both pauses grow by their value for each such number
	// of topics.
	censusTopics = 1000

	// maxBackoff is the longest pause after failed moves, each of which may have copied a topic for
	// nothing.
	maxBackoff = 10 * time.Minute

	// idleTime is how long a topic must go without a publish or a finished message to count as idle.
	idleTime = 10 * time.Second

	// idleBytes is the most that an idle topic may have stored.
	idleBytes = 1 << 20
)

// spreader holds the state of Spread.
type spreader struct {
	h *Homes

	// eligible maps the id of each node that could take a home at the last step to its process, so
	// that a join, a leave or a restart shows.
	eligible map[string]uint64

	// notBefore is the earliest time for the next move, after a change of members or a failure.
	notBefore time.Time

	// backoff is the pause that the next failure causes.
	backoff time.Duration

	// activity holds, by topic, the counts of the last step for the homes that this node leads.
	activity map[string]activity
}

// activity holds a topic's counts of messages, and since when they have not changed.
type activity struct {
	// published counts the messages that the topic has got, and stored those that it still holds.
	published uint64

	stored int64
	since  time.Time
}

// Spread evens out the homes of the nodes until ctx is done. It sleeps while no policy asks for a home.
func (h *Homes) Spread(ctx context.Context, policies <-chan struct{}) {
	if h.o.Sidecar {
		return
	}
	sp := spreader{h: h}
	for ctx.Err() == nil {
		if !h.o.Homed() {
			sleep.Until(ctx, policies)
			continue
		}
		// Each step counts all topics, so pause longer the more there are.
		slower := time.Duration(1 + len(h.o.Registry.Lookups.View().Topics())/censusTopics)
		sleep.For(ctx, slower*sp.step(ctx))
	}
}

// step moves some homes off the node with the most, if this node leads them. It returns when to check again.
func (sp *spreader) step(ctx context.Context) (pause time.Duration) {
	h, members := sp.h, sp.h.o.Peers.Members()
	eligible := members.Where(h.canTake)
	sp.noteMembers(eligible)
	sp.noteActivity()
	if time.Now().Before(sp.notBefore) {
		return censusPause
	}
	c := h.count(members)
	topics, most, targets := c.nextMove(eligible)
	if len(targets) == 0 {
		return censusPause
	}
	topics = slices.DeleteFunc(topics, func(topic string) bool { return !h.Leads(topic) })
	if !c.moving && len(topics) > 0 {
		sp.moveAll(ctx, pick(topics, most, sp.isBusy), targets)
	}
	return spreadPause
}

// noteMembers postpones rebalancing whenever a node that can take homes comes, goes or restarts.
func (sp *spreader) noteMembers(eligible peers.Members) {
	now := map[string]uint64{}
	for _, m := range eligible {
		if m.Gossip != nil {
			now[m.ID] = m.Gossip.Instance
		}
	}
	if !maps.Equal(now, sp.eligible) {
		sp.eligible = now
		sp.notBefore = time.Now().Add(calmTime)
		sp.backoff = 0
	}
}

// noteActivity records which topics have been used since the last look.
func (sp *spreader) noteActivity() {
	all := make(map[string]activity, len(sp.activity))
	for _, t := range sp.h.o.Broker.Topics() {
		if p := t.Policy(); p == nil || !p.Homed() || t.Away() {
			continue
		}
		published, _ := t.Idle()
		stored := t.Holding()
		a, known := sp.activity[t.Name()]
		if !known || a.published != published || a.stored != stored {
			a = activity{published, stored, time.Now()}
		}
		all[t.Name()] = a
	}
	sp.activity = all
}

// isBusy reports whether clients may notice a topic's handover, because it is in use or has much to copy.
func (sp *spreader) isBusy(topic string) bool {
	return time.Since(sp.activity[topic].since) < idleTime || sp.h.o.Disk.Bytes(topic) > idleBytes
}

// pick draws up to most of the topics, and stops after a busy one. It draws at random and skips none,
// so that a new node gets its share of the busy topics too, and no topic blocks the rest.
func pick(topics []string, most int, isBusy func(topic string) bool) (picked []string) {
	for _, i := range rand.Perm(len(topics)) {
		picked = append(picked, topics[i])
		if len(picked) == most || isBusy(topics[i]) {
			break
		}
	}
	return picked
}

// moveAll moves the homes of topics to targets, all at once, so that a backup finds the same pauses as
// between single homes. It backs off if all fail.
func (sp *spreader) moveAll(ctx context.Context, topics []string, targets peers.Members) {
	errs := make([]error, len(topics))
	var handovers sync.WaitGroup
	for i, topic := range topics {
		handovers.Go(func() { errs[i] = sp.moveOne(ctx, topic, targets) })
	}
	handovers.Wait()
	if slices.Contains(errs, nil) {
		sp.backoff = 0
		return
	}
	sp.notBefore = time.Now().Add(sp.backoff)
	if sp.backoff > warnAfter {
		sp.h.o.Log.Info("postponed spreading homes", "topic", topics[0], "err", errs[0], "again", sp.backoff)
	}
	sp.backoff = min(2*sp.backoff+spreadPause, maxBackoff)
}

// moveOne moves a topic's home to one of targets, unless other work on it is running.
func (sp *spreader) moveOne(ctx context.Context, topic string, targets peers.Members) error {
	h, s := sp.h, sp.h.stateOf(topic)
	if s.busy.Swap(true) {
		return nil
	}
	s.setBegan(time.Now())
	err := h.moveToAny(ctx, topic, targets, "that node has fewer homes")
	s.setBegan(time.Time{})
	s.busy.Store(false)
	h.workQueue.add(topic) // Run cancels a failed handover, and cleans up after any
	return err
}

// census holds the homes of the mesh by owner: a node or, if that has left for good, the journal itself.
type census struct {
	// load counts the homes of each owner, by its id. A journal without an owner has the value ownerless.
	load map[string]int

	// movable lists, by owner, the topics whose homes may move.
	movable map[string][]string

	// moving is set if a handover is under way anywhere in the mesh. Spreading waits for it.
	moving bool
}

// ownerless is the load of a journal without an owner, which is to become empty and end.
const ownerless = math.MaxInt

// count counts the homes on each node for rebalancing, and lists those that may move. It counts even topics that need
// no home by this node's policy, or nodes with different config files would pass a home back and forth.
func (h *Homes) count(members peers.Members) census {
	topicsAt := map[location][]string{}
	for _, topic := range h.o.Registry.Lookups.View().Topics() {
		if at := h.recordOf(topic).at; !at.isZero() {
			topicsAt[at] = append(topicsAt[at], topic)
		}
	}
	c := census{load: map[string]int{}, movable: map[string][]string{}}
	for at, topics := range topicsAt {
		owner, owned := h.ownerOf(at, members)
		if owned {
			c.load[owner.ID] += len(topics)
		} else {
			owner.ID, c.load[at.id] = at.id, ownerless // the journal counts as a node with the highest load, so that its homes leave
		}
		if h.isDown(at, members) {
			continue
		}
		for _, topic := range topics {
			c.moving = c.moving || (h.policyOf(topic).Homed() && !h.recordOf(topic).to.isZero())
			ownerUnavailable := owned && !h.canTake(owner) // it is down, leaving or a sidecar
			worthMoving := !owned || h.isCheapToMove(topic, at)
			if !ownerUnavailable && worthMoving && h.isMovable(topic, at, members) {
				c.movable[owner.ID] = append(c.movable[owner.ID], topic)
			}
		}
	}
	return c
}

// ownerOf returns the node that a home is on, or that owns its journal. If there is none, it assumes a member whose
// journals are unknown, because its registry entries have not arrived since this node started.
func (h *Homes) ownerOf(home location, members peers.Members) (owner peers.Member, owned bool) {
	for _, m := range h.nodesOf(home, members) {
		if m.ID == home.id || h.o.Owns(m.ID, home.id) {
			return m, true
		}
		if m.Remembered {
			owner, owned = m, true
		}
	}
	return owner, owned
}

// isCheapToMove reports whether a home may move although nobody has asked for it. An only copy would make its topic depend
// on another node, which may just be passing. With dedupe, replace or unique, publishes would wait while the new home reads all ids.
func (h *Homes) isCheapToMove(topic string, at location) bool {
	p := h.policyOf(topic)
	return at.safety.Replicated() && p.Dedupe.IsZero() && p.JobField().IsZero()
}

// isMovable reports whether a home may move for balance or space: it meets its policy, which neither pins it to a place
// nor marks it as being restored.
func (h *Homes) isMovable(topic string, at location, members peers.Members) bool {
	limits := h.policyOf(topic)
	namesNode := slices.ContainsFunc(members, func(m peers.Member) bool { return limits.NamesNode(m.Name) })
	return limits.Safety() == at.safety && !limits.Restoring && !namesNode && h.pinned(limits, members).isZero()
}

// nextMove returns the movable topics of the node with the most homes, how many of them may move at
// once, and the nodes with clearly fewer, fewest first.
func (c census) nextMove(eligible peers.Members) (topics []string, most int, targets peers.Members) {
	if len(c.movable) == 0 {
		return nil, 0, nil
	}
	compare := func(a, b string) int { return cmp.Or(cmp.Compare(c.load[a], c.load[b]), cmp.Compare(a, b)) }
	source := slices.MaxFunc(slices.Collect(maps.Keys(c.movable)), compare)
	targets = eligible.Where(func(m peers.Member) bool { // a small difference is not worth a copy
		return c.load[source] > c.load[m.ID]+c.load[m.ID]/5+1
	})
	if len(targets) == 0 {
		return nil, 0, nil
	}
	slices.SortFunc(targets, func(a, b peers.Member) int { return compare(a.ID, b.ID) })
	topics = c.movable[source]
	surplus := min(c.load[source]-c.load[targets[len(targets)-1].ID], len(topics))
	share := surplus / len(eligible) // more could overshoot, and homes would move twice
	return topics, min(max(share, 1), maxHandovers), targets
}
