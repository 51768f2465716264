package policies

import (
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// reader is a loop that waits for changes of some settings, or for all changes if it names none.
type reader struct {
	settings []string
	wake     chan struct{}
}

// Changes returns a channel that receives after each change of one of the settings in any policy.
// Without settings, it receives after every change. Changes may coalesce.
func (p *Store) Changes(settings ...string) <-chan struct{} {
	p.wakeMu.Lock()
	defer p.wakeMu.Unlock()
	r := reader{settings, make(chan struct{}, 1)}
	p.readers = append(p.readers, r)
	return r.wake
}

// Watch returns a set that collects, from now on, the topics that changes of policies may affect.
// Those topics need not exist, and a change may add none.
func (p *Store) Watch() *dirty.Topics {
	p.wakeMu.Lock()
	defer p.wakeMu.Unlock()
	w := dirty.NewTopics()
	p.watchers = append(p.watchers, w)
	return w
}

// Apply puts the policies that have changed in the registry into force. The first call also applies
// those of the config file.
func (p *Store) Apply() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enforce(!p.started)
}

// SetFile replaces the policies of this node's config file, all at once.
func (p *Store) SetFile(rules []policy.Rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.file = rules
	p.enforce(true)
	for _, rule := range rules {
		p.warnOf(rule)
	}
}

// enforce puts the policies that have changed in the registry into force. With newFile it also
// applies p.file, and treats all topics as affected. The caller holds p.mu.
func (p *Store) enforce(newFile bool) {
	texts, counters := p.o.Registry.Policies.Changed()
	if len(texts) == 0 && !newFile {
		return
	}
	p.started = true
	stored, changed := p.decode(texts), map[string]policy.Policy{}
	for pattern, settings := range stored {
		changed[pattern] = withoutStarts(settings)
	}
	before, patterns := p.now.Load(), slices.Collect(maps.Keys(texts))
	after := before.with(changed)
	if newFile {
		after = newSnapshot(p.file).with(after.Rules().OfMesh())
	}
	// The rules come first, so that no version or schedule is newer than they are.
	p.now.Store(after)
	for pattern, counter := range counters {
		p.versions.set(pattern, counter)
	}
	p.schedules.set(stored)
	if newFile {
		former := p.Scheduled() // a star would miss those whose topics do not exist
		p.schedules.setFile(p.file)
		patterns = slices.Concat([]string{"*"}, patterns, former, p.Scheduled())
	}
	for pattern, settings := range changed {
		p.warnOf(meshRule(pattern, settings))
	}
	p.announce(before, after, patterns, newFile)
}

// announce applies the changed policies of some patterns to the local topics, and notifies the
// callers of Watch and Changes. With newFile it wakes all of the latter. The caller holds p.mu.
func (p *Store) announce(before, after *snapshot, patterns []string, newFile bool) {
	p.o.Broker.PoliciesChanged()
	topics := p.concerned(before.Index, after.Index, patterns)
	queue.EnforceAll(p.localTopics(topics))
	p.wake(topics, func(setting string) bool {
		return newFile || slices.ContainsFunc(patterns, func(pattern string) bool { return before.Of(pattern)[setting] != after.Of(pattern)[setting] })
	})
}

// wake tells the callers of Watch about some topics, and wakes those of Changes that wait for a setting that differs.
func (p *Store) wake(topics []string, differs func(setting string) bool) {
	p.wakeMu.Lock()
	defer p.wakeMu.Unlock()
	for _, w := range p.watchers {
		w.Add(topics...)
	}
	for _, r := range p.readers {
		if len(r.settings) == 0 || slices.ContainsFunc(r.settings, differs) {
			sleep.Signal(r.wake)
		}
	}
}

// Notice tells the store that some topics exist. The loops for homes and expiry sleep while no policy needs them, so the
// first topic with a reserved name wakes them, as a new policy would.
func (p *Store) Notice(topics ...string) {
	if !p.hasReserved.Load() && slices.ContainsFunc(topics, policy.IsReserved) && !p.hasReserved.Swap(true) {
		p.wake(topics, func(string) bool { return true })
	}
}

// NoticeSince calls Notice for the topics that have changed since a view of the mesh, and returns the present view.
func (p *Store) NoticeSince(last *registry.View) *registry.View {
	changes := p.o.Registry.Lookups.Since(last.Revision())
	if changes.All {
		changes.Topics = changes.View.Topics()
	}
	p.Notice(changes.Topics...)
	return changes.View
}

// decode parses and logs the mesh policies whose texts differ from p.applied, and records the new
// texts there. Both maps are by pattern. A removed or unreadable policy is nil in the result. The
// caller holds p.mu.
func (p *Store) decode(texts map[string]string) map[string]policy.Policy {
	changed := map[string]policy.Policy{}
	for pattern, text := range texts {
		switch text {
		case p.applied[pattern]:
		case "":
			p.o.Log.Info("policy of the mesh removed", "pattern", pattern)
			changed[pattern] = nil
			delete(p.applied, pattern)
		default:
			p.o.Log.Info("policy of the mesh set", "pattern", pattern, "settings", text)
			settings, err := policy.Decode(text)
			if err != nil {
				p.o.Log.Error("failed to read a policy of the mesh", "pattern", pattern, "err", err)
			}
			changed[pattern], p.applied[pattern] = settings, text
		}
	}
	return changed
}

// warnOf logs the settings of a rule that do nothing on this node, or not what they seem to.
func (p *Store) warnOf(rule policy.Rule) {
	if ignored := policy.Ignored(rule); len(ignored) > 0 {
		p.o.Log.Warn("policy has settings that this release ignores: upgrade the node, or unset them",
			"pattern", rule.Pattern, "settings", ignored)
	}
	for _, warning := range p.now.Load().Doubts(rule) {
		p.o.Log.Warn("policy has a doubtful setting", "pattern", rule.Pattern, "effect", warning)
	}
}

// concerned returns the topics whose policies may differ between two indexes, which themselves
// differ in some patterns. A pattern with a star stands for the topics that exist on any node.
func (p *Store) concerned(before, after *policy.Index, patterns []string) (topics []string) {
	var starred []string
	for _, part := range append(before.Concerned(patterns...), after.Concerned(patterns...)...) {
		if strings.Contains(part, "*") {
			starred = append(starred, part)
		} else {
			topics = append(topics, part)
		}
	}
	if len(starred) > 0 {
		for _, topic := range p.knownTopics() {
			if slices.ContainsFunc(starred, func(part string) bool { return policy.Matches(part, topic) }) {
				topics = append(topics, topic)
			}
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

// knownTopics returns the names of the topics of all nodes, some of them twice.
func (p *Store) knownTopics() []string {
	all := slices.Clone(p.o.Registry.Lookups.View().Topics())
	for _, t := range p.o.Broker.Topics() { // the registry follows them a moment later
		all = append(all, t.Name())
	}
	return all
}

// localTopics returns those of some topics that this node has.
func (p *Store) localTopics(names []string) (all []*queue.Topic) {
	for _, name := range names {
		if t := p.o.Broker.FindTopic(name); t != nil {
			all = append(all, t)
		}
	}
	return all
}
