// Package policies keeps the policies that are in force on a node (Store), checks a change against the messages of all
// nodes (Changer), and compares the mesh with a file (Definitions). Package policy says what the settings mean.
package policies

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// Options has the parts of a node that policies need. node.Options describes them.
type Options struct {
	Broker     *queue.Broker
	Journals   *durable.Journals
	Registry   *registry.Registry
	Catalog    peers.Catalog
	Copies     func(topic string) []peers.Copy
	OwnJournal func(ctx context.Context, node string, replicas int) (id string, err error)
	Now        func() time.Time // by the clocks of most nodes
	Log        *slog.Logger

	MaxTopics, MaxTopicChannels int
}

// Store holds the policies of this node's config file and those of the mesh.
type Store struct {
	o     *Options
	rules atomic.Pointer[index]

	schedules atomic.Pointer[map[string]string] // see Schedules

	counters atomic.Pointer[map[string]uint64] // of the latest change of each pattern; never newer than rules

	mu      sleep.Mutex // held while policies are applied
	file    []policy.Rule
	applied map[string]string // those of the mesh, by pattern
	version uint64            // of those, in the registry
	readers []chan struct{}
}

// NewStore returns a Store with the policies of a config file, which Apply puts into force.
func NewStore(o Options, file []policy.Rule) *Store {
	p := &Store{o: &o, file: file}
	p.rules.Store(newIndex(nil))
	p.counters.Store(&map[string]uint64{})
	p.schedules.Store(&map[string]string{})
	return p
}

// Rules returns all policies in force, the most general first.
func (p *Store) Rules() policy.Rules { return p.rules.Load().all }

// RulesOf returns those of Rules that decide the policies of a topic and its channels.
func (p *Store) RulesOf(topic string) policy.Rules { return p.rules.Load().rulesOf(topic) }

// For returns the effective policy of a topic.
func (p *Store) For(topic string) policy.Limits { return p.rules.Load().For(topic) }

// ForChannel returns the effective policy of a channel.
func (p *Store) ForChannel(topic, channel string) policy.Limits {
	return p.rules.Load().ForChannel(topic, channel)
}

// Replicas returns the distinct replica counts above 1 that the policies ask for. The caller must not change them.
func (p *Store) Replicas() []int { return p.rules.Load().replicas() }

// Changes returns a channel that receives after each change of the policies. Changes may coalesce.
func (p *Store) Changes() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := make(chan struct{}, 1)
	p.readers = append(p.readers, c)
	return c
}

// store gives all nodes the encoded policy of a pattern. An empty text removes it.
func (p *Store) store(ctx context.Context, pattern, text string) error {
	tooMany := fmt.Errorf("%w: there are too many", policy.ErrInvalid)
	if c := p.o.Catalog; c != nil && c.Active() {
		cmd := p.o.Registry.PolicyProposal(pattern, text)
		if cmd == nil {
			return tooMany
		}
		if _, err := c.Apply(ctx, cmd); err != nil {
			return err
		}
	} else if !p.o.Registry.SetPolicy(pattern, text) {
		return tooMany
	}
	p.Apply()
	return p.o.Registry.Persist()
}

// Apply gives all topics the policies of the registry, if those have changed.
func (p *Store) Apply() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.applied == nil || p.version != p.o.Registry.PolicyVersion() {
		p.enforce()
	}
}

// SetFile replaces the policies of this node's config file, all at once.
func (p *Store) SetFile(rules []policy.Rule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.file = rules
	p.enforce()
	for _, rule := range rules {
		p.warnOf(p.Rules(), rule)
	}
}

// warnOf logs the settings of a rule that do nothing on this node, or not what they seem to.
func (p *Store) warnOf(rules policy.Rules, rule policy.Rule) {
	if ignored := policy.Ignored(rule); len(ignored) > 0 {
		p.o.Log.Warn("policy has settings that this release ignores: upgrade the node, or unset them",
			"pattern", rule.Pattern, "settings", ignored)
	}
	for _, doubt := range rules.Doubts(rule) {
		p.o.Log.Warn("policy has a doubtful setting", "pattern", rule.Pattern, "effect", doubt)
	}
}

// enforce puts the policies of the file and of the mesh into force. The caller holds p.mu.
func (p *Store) enforce() {
	p.version = p.o.Registry.PolicyVersion() // first, so that a change meanwhile is applied again
	counters := p.o.Registry.PolicyCounters()
	mesh := p.o.Registry.Policies()
	all := append([]policy.Rule(nil), p.file...)
	for pattern, text := range mesh {
		if p.applied[pattern] != text {
			p.o.Log.Info("policy of the mesh set", "pattern", pattern, "settings", text)
		}
		settings, err := policy.Decode(text)
		if err != nil {
			p.o.Log.Error("failed to read a policy of the mesh", "pattern", pattern, "err", err)
			continue
		}
		all = append(all, policy.Rule{Pattern: pattern, Policy: settings, Source: policy.Mesh})
	}
	for pattern := range p.applied {
		if mesh[pattern] == "" {
			p.o.Log.Info("policy of the mesh removed", "pattern", pattern)
		}
	}
	rules := policy.NewRules(all)
	schedules := takeSchedules(rules)
	for _, rule := range rules {
		if rule.Source == policy.Mesh && p.applied[rule.Pattern] != mesh[rule.Pattern] {
			p.warnOf(rules, rule)
		}
	}
	p.applied = mesh
	p.rules.Store(newIndex(rules))
	p.counters.Store(&counters)
	p.schedules.Store(&schedules)
	p.o.Broker.Enforce()
	for _, c := range p.readers {
		sleep.Signal(c)
	}
}

// CheckOpen refuses a topic that is being restored, whether or not this node has it.
func (p *Store) CheckOpen(topic string) error {
	return queue.CheckOpen(topic, new(p.For(topic)))
}

// CheckTopicLimit refuses a topic that no node has if its pattern already has max-topics topics. A topic that is being
// restored passes, because the restore has checked the limit beforehand.
func (p *Store) CheckTopicLimit(topic string) error {
	_, limit := p.Rules().TopicLimit(topic)
	if limit == 0 || p.o.Registry.Known(topic, "") || p.For(topic).Restoring {
		return nil
	}
	all := slices.Clone(p.o.Registry.View().Topics())
	for _, t := range p.o.Broker.Topics() { // the registry follows them a moment later
		all = append(all, t.Name())
	}
	return checkPatternLimit(p.Rules(), topic, all)
}

// checkPatternLimit returns an error if max-topics forbids a topic beside the others.
func checkPatternLimit(rules policy.Rules, topic string, others []string) error {
	pattern, limit := rules.TopicLimit(topic)
	if limit == 0 {
		return nil
	}
	all := slices.DeleteFunc(slices.Clone(others), func(name string) bool { return !policy.Matches(pattern, name) })
	slices.Sort(all)
	all = slices.Compact(all)
	if len(all) < limit || slices.Contains(all, topic) {
		return nil
	}
	return fmt.Errorf("%w topics: the policy for %s allows %d (%s)", queue.ErrTooMany, pattern, limit, policy.MaxTopics)
}

// JudgesByAge reports whether any policy judges messages by their age.
func (p *Store) JudgesByAge() bool { return p.rules.Load().judgesByAge() }

// KeepsMessages reports whether any policy has a setting of policy.Keeping.
func (p *Store) KeepsMessages() bool { return p.rules.Load().keepsMessages() }

func (o *Options) checkTopicCount(topics int) error {
	if o.MaxTopics > 0 && topics >= o.MaxTopics {
		return fmt.Errorf("%w topics: this node registers no more once the mesh has %d (max-topics)", queue.ErrTooMany, o.MaxTopics)
	}
	return nil
}

func (o *Options) checkChannelCount(channels int) error {
	if o.MaxTopicChannels > 0 && channels >= o.MaxTopicChannels {
		return fmt.Errorf("%w channels: this node registers no more once a topic has %d (max-topic-channels)", queue.ErrTooMany, o.MaxTopicChannels)
	}
	return nil
}

// CheckNewName applies the limits on topics and channels to a name that is created at the lookup port. That makes no
// queue, so the broker's limits miss it, but every node keeps the name in memory.
func (p *Store) CheckNewName(topic, channel string) error {
	o, r := p.o, p.o.Registry
	topics, channels := r.Count(topic)
	if err := o.checkTopicCount(topics); err != nil && !r.Known(topic, "") {
		return err
	}
	if err := o.checkChannelCount(channels); err != nil && !r.Known(topic, channel) {
		return err
	}
	return p.CheckTopicLimit(topic)
}

// Version returns a number that rises with each change of a policy that matches a topic.
func (p *Store) Version(topic string) (sum uint64) {
	for pattern, counter := range *p.counters.Load() {
		if policy.Matches(pattern, topic) {
			sum += counter
		}
	}
	return sum
}
