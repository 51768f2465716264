package node

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// policies holds the policies of this node's config file and those of the mesh.
type policies struct {
	o   *Options
	all atomic.Pointer[policy.Rules]

	counters atomic.Pointer[map[string]uint64] // of the latest change of each pattern; never newer than all

	mu      sleep.Mutex // held while policies are applied
	file    []policy.Rule
	applied map[string]string // those of the mesh, by pattern
	readers []chan struct{}
}

func newPolicies(o *Options) *policies {
	p := &policies{o: o, file: o.Policies}
	p.all.Store(&policy.Rules{})
	p.counters.Store(&map[string]uint64{})
	return p
}

// Policies returns all policies in force on this node, the most general first.
func (n *Node) Policies() policy.Rules { return n.policies.rules() }

// PolicyChanges returns a channel that receives after each change of the policies. Changes may coalesce.
func (n *Node) PolicyChanges() <-chan struct{} { return n.policies.changes() }

func (p *policies) rules() policy.Rules { return *p.all.Load() }

// changes returns a channel that receives after each change of the policies. Changes may coalesce.
func (p *policies) changes() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := make(chan struct{}, 1)
	p.readers = append(p.readers, c)
	return c
}

// store gives all nodes the encoded policy of a pattern. An empty text removes it.
func (p *policies) store(ctx context.Context, pattern, text string) error {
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
	p.apply()
	return p.o.Registry.Persist()
}

// apply gives all topics the policies of the registry, if those have changed.
func (p *policies) apply() {
	p.mu.Lock()
	defer p.mu.Unlock()
	counters := p.o.Registry.PolicyCounters()
	mesh := p.o.Registry.Policies()
	if p.applied != nil && maps.Equal(mesh, p.applied) && maps.Equal(counters, *p.counters.Load()) {
		return
	}
	p.enforce(mesh, counters)
}

// SetFilePolicies replaces the policies of this node's config file, all at once.
func (n *Node) SetFilePolicies(rules []policy.Rule) {
	p := n.policies
	p.mu.Lock()
	defer p.mu.Unlock()
	p.file = rules
	counters := p.o.Registry.PolicyCounters()
	p.enforce(p.o.Registry.Policies(), counters)
}

// enforce puts the policies of the file and of the mesh into force. The caller holds p.mu.
func (p *policies) enforce(mesh map[string]string, counters map[string]uint64) {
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
	p.applied = mesh
	rules := policy.NewRules(all)
	p.all.Store(&rules)
	p.counters.Store(&counters)
	p.o.Queues.Enforce()
	for _, c := range p.readers {
		sleep.Signal(c)
	}
}

// mayCreate returns an error if no node has a topic and auto-create, max-topics or a restore forbid it. It waits until this node has
// the policies of the mesh.
func (n *Node) mayCreate(topic string) error {
	n.broker.AwaitSync()
	if err := n.policies.checkOpen(topic); err != nil {
		return err
	}
	if !n.Policies().For(topic).NoAutoCreate || n.awaitTopic(topic) {
		return n.policies.checkTopicLimit(topic)
	}
	return fmt.Errorf("%w: topic %q does not exist and policy does not let it be made by publishing or subscribing (auto-create is false)",
		queue.ErrNoAutoCreate, topic)
}

// checkOpen refuses a topic that is being restored, whether or not this node has it.
func (p *policies) checkOpen(topic string) error {
	return queue.CheckOpen(topic, new(p.rules().For(topic)))
}

// checkTopicLimit refuses a topic that no node has, if its pattern has as many as max-topics allows. A restore has checked that in its plan.
func (p *policies) checkTopicLimit(topic string) error {
	_, limit := p.rules().TopicLimit(topic)
	if limit == 0 || p.o.Registry.Known(topic, "") || p.rules().For(topic).Restoring {
		return nil
	}
	all := slices.Clone(p.o.Registry.View().Topics())
	for _, t := range p.o.Queues.Topics() { // the registry follows them a moment later
		all = append(all, t.Name())
	}
	return checkRoomInPattern(p.rules(), topic, all)
}

// checkRoomInPattern returns an error if max-topics forbids a topic beside the others.
func checkRoomInPattern(rules policy.Rules, topic string, others []string) error {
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

// newTopicWait is how long a topic that was just created on another node may take to become known here.
const newTopicWait = 500 * time.Millisecond

// awaitTopic reports whether any node has a topic. It waits up to newTopicWait for the topic to appear.
func (n *Node) awaitTopic(topic string) bool {
	late := time.After(newTopicWait)
	for {
		changed := n.registry.View().Changed()
		if n.registry.Known(topic, "") {
			return true
		}
		select {
		case <-changed:
		case <-late:
			return false
		}
	}
}

// limitAge reports whether any policy judges messages by their age.
func (p *policies) limitAge() bool {
	for _, r := range p.rules() {
		l := policy.Rules{r}.ForPattern(r.Pattern)
		if l.Retain > 0 || l.MessageTTL > 0 || !l.Dedupe.IsZero() {
			return true
		}
	}
	return false
}
