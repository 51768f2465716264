package registry

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
)

// A watcher reads a new view whenever it is woken, so waking it at each change would rebuild a
// whole topic for each registration. Instead, each name and producer that goes into a view delays
// the next waking. Longer delays make watchers lag, and shorter ones spend more time on views.
const (
	delayPerItem = 10 * time.Microsecond

	// freeDelay is how much delay may add up before any is applied. A small mesh stays below it.
	freeDelay = 20 * time.Millisecond

	// maxWakeDelay limits the delay that one waking adds.
	maxWakeDelay = 200 * time.Millisecond

	// maxRevisionsSize limits views.size. More costs memory, and with less a slow watcher is sooner
	// told that everything may have changed.
	maxRevisionsSize = 1 << 14
)

// views holds the current view, and what the last ones changed.
type views struct {
	current atomic.Pointer[View]

	// stale is set while the index has changes that the current view lacks.
	stale atomic.Bool

	// unwoken holds the Changed channels of replaced views, which notifyWatchers has yet to close.
	// Registry.mu guards it, built and delayedUntil.
	unwoken []chan struct{}

	// built counts the names and producers that were rebuilt since watchers were last woken. The
	// higher it is, the longer notifyWatchers puts off the waking after the next.
	built int

	// delayedUntil limits how often watchers are woken. Each waking moves it ahead in proportion to
	// the rebuilding that it took, and the next may come no sooner than freeDelay before it.
	delayedUntil instant

	// mu guards the fields below, so that Since can read them without Registry.mu.
	mu sync.Mutex

	// last says what the latest views have changed, oldest first and without gaps.
	last []revision

	// size counts the revisions in last, plus their topics.
	size int
}

// View returns the combined view of all documents, with every change that was made before the call. Only the first call after a change
// takes the lock.
func (lk *Lookups) View() *View {
	if lk.r.index.views.stale.Load() {
		lk.r.mu.Lock()
		lk.r.index.rebuildView()
		lk.r.mu.Unlock()
	}
	return lk.r.index.views.current.Load()
}

// notifyWatchers makes the next reader see the changes so far, and wakes the watchers. Each waking rebuilds the view, so
// wakings are rate-limited: the more the last ones had to rebuild, the longer the next is put off.
func (x *index) notifyWatchers() {
	vs := &x.views
	if len(x.staleTopics) > 0 || x.staleProducers {
		vs.stale.Store(true)
	} else if len(vs.unwoken) == 0 { // nothing has changed, and no watcher has yet to be woken
		return
	}
	now := x.clock.now()
	if due := vs.delayedUntil - freeDelay; now < due { // delays add up, and have no effect until they exceed freeDelay
		x.clock.schedule(due)
		return
	}
	x.rebuildView()
	for _, changed := range vs.unwoken {
		close(changed)
	}
	vs.delayedUntil = max(vs.delayedUntil, now) + min(time.Duration(vs.built)*delayPerItem, maxWakeDelay)
	vs.unwoken, vs.built = nil, 0
}

// rebuildView rebuilds the stale topics and producers, and makes the result the current view. It leaves waking the watchers
// to notifyWatchers. Registry.mu is held.
func (x *index) rebuildView() {
	old := x.views.current.Load()
	topics, producers := old.topics, old.producers
	change := revision{number: old.revision + 1, nodes: x.staleProducers}
	for name, channels := range x.staleTopics.Take() {
		before := topics.get(name)
		switch t := x.buildTopic(name, before, channels); {
		case t.equal(before):
			continue
		case t == nil:
			topics.remove(name)
		default:
			topics.set(name, t)
		}
		change.topics = append(change.topics, name)
	}
	if x.staleProducers {
		producers, x.staleProducers = x.buildProducers(), false
	}
	if len(change.topics) > 0 || change.nodes {
		x.views.record(change) // before the view becomes visible
		x.views.current.Store(newView(change.number, topics, producers))
		x.views.unwoken = append(x.views.unwoken, old.changed)
	}
	x.views.stale.Store(false)
}

// buildTopic returns a topic as lookups see it now, nil if it is unknown. If only some channels have changed, it takes
// the rest from the topic's last view.
func (x *index) buildTopic(name string, last *TopicView, changed dirty.Channels) *TopicView {
	s := x.state(name)
	x.views.built += 1 + len(changed) // the more is rebuilt, the longer index.notifyWatchers puts off the next rebuild
	if !s.knows("") {
		return nil
	}
	if last != nil && changed != nil {
		t := &TopicView{holders: last.holders, tombstoned: last.tombstoned, tombstonedNodes: last.tombstonedNodes}
		t.channels = s.revise(last.channels, changed, s.hasChannel)
		t.byAddress.made.Store(last.byAddress.made.Load()) // the producers are the same, so their cached list stays valid
		return t
	}
	registrations := len(s.name("").statements)
	x.views.built += len(s.names) + len(s.committed.current) + registrations
	t := &TopicView{channels: s.channels(), holders: make([]*producer, 0, registrations)}
	if len(s.tombstones) > 0 {
		t.tombstoned = map[*producer]bool{}
		t.tombstonedNodes = s.tombstonedNodes()
	}
	for stmt := range s.holders("") {
		if !stmt.from.up() {
			continue
		}
		t.holders = append(t.holders, stmt.from.producer)
		if _, hidden := s.tombstoneOf(stmt); hidden {
			t.tombstoned[stmt.from.producer] = true
		}
	}
	return t
}

// buildProducers collects the nodes and stock nsqds that are up, for a new view.
func (x *index) buildProducers() *producerSet {
	var up []*producer
	for s := range x.allSources {
		x.views.built++
		if s.up() {
			up = append(up, s.producer)
		}
	}
	set := newProducerSet(up, x.own.node)
	if s := x.sources[x.own][nodeItself]; s != nil && s.up() {
		set.self = s.producer
	}
	return set
}

// revision says what one view changed.
type revision struct {
	number uint64
	topics []string

	// nodes is set if a producer came, went or changed.
	nodes bool
}

// record logs which topics a new view has changed, so that watchers can catch up with Since. The log is bounded.
func (vs *views) record(r revision) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	vs.last = append(vs.last, r)
	vs.size += 1 + len(r.topics)
	for vs.size > maxRevisionsSize {
		vs.size -= 1 + len(vs.last[0].topics)
		vs.last[0] = revision{} // frees its topics
		vs.last = vs.last[1:]
	}
}

// Changes says what changed between two views.
type Changes struct {
	// View is the newer of the two views.
	View *View

	// Topics names the topics that came, went or changed.
	Topics []string

	// Nodes is set if a producer came, went or changed.
	Nodes bool

	// All is set if the older revision is no longer known, so that anything may have changed.
	All bool
}

// Since returns the current view, and what has changed since the view whose Revision was number. It
// does not wait for changes; View.Changed signals those.
func (lk *Lookups) Since(number uint64) Changes {
	c := Changes{View: lk.View()}
	vs := &lk.r.index.views
	vs.mu.Lock()
	defer vs.mu.Unlock()
	switch {
	case number == c.View.revision:
		return c
	case number > c.View.revision || len(vs.last) == 0 || vs.last[0].number > number+1: // the kept history does not cover that revision
		c.All = true
		return c
	}
	topics := map[string]struct{}{}
	for _, rev := range vs.last[number+1-vs.last[0].number:] {
		c.Nodes = c.Nodes || rev.nodes
		for _, topic := range rev.topics {
			topics[topic] = struct{}{}
		}
	}
	c.Topics = slices.Collect(maps.Keys(topics))
	return c
}
