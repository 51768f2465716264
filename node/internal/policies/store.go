// Package policies keeps the policies that are in force on a node (Store), checks a change against the messages of all
// nodes (Changer), and compares the mesh with a file (Definitions). Package policy says what the settings mean.
//
//	store.go                the policies in force, and the limits on topics and channels
//	snapshot.go             those of one moment, with counts of their kinds
//	enforce.go              puts changes into force, and wakes the loops that depend on them
//	versions.go             when the policies of a topic last changed
//	schedules.go            the schedules, with the times at which they were set
//	sweep.go                runs periodic checks, as for message-ttl
//	history_size.go         keeps replicated topics within retain-bytes
//	change.go               checks, previews and stores a change
//	lock.go                 lets one node at a time change a pattern
//	undone.go               repeats a change that one from across a split has undone
//	losses.go               counts the messages that it would drop
//	fields.go               tries its fields on stored messages
//	homes.go                what it means for homes
//	definition.go           exports the mesh, and compares it with a file
//	definition_policies.go  the policies in that comparison
package policies

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Options has the parts of a node that policies need. node.Options describes them.
type Options struct {
	Broker   *queue.Broker
	Journals *durable.Journals
	Registry *registry.Registry
	Catalog  peers.Catalog

	// Copies returns this node's replicas of the journals that may hold messages of a topic.
	Copies func(topic string) []peers.Copy

	// HasLedSince reports whether this node has led a replicated journal without a break since a moment.
	HasLedSince func(journal string, moment time.Time) bool

	// OwnJournal returns the id of the journal that a node owns with that number of replicas, and
	// creates it if necessary.
	OwnJournal func(ctx context.Context, node string, replicas int) (id string, err error)

	// HomeOf returns the present home of a topic, or none.
	HomeOf func(topic string) policy.Home

	// Now returns the time on which the clocks of most nodes agree. New schedules start from it.
	Now func() time.Time

	Log *slog.Logger

	MaxTopics, MaxTopicChannels int

	// MaxMsgSize limits the ticks of a new schedule in bytes, unless it is 0.
	MaxMsgSize int64
}

// Store holds the policies of this node's config file and those of the mesh.
type Store struct {
	o *Options

	// now holds the policies in force. It is replaced with mu held, and read without a lock.
	now atomic.Pointer[snapshot]

	// versions records when the mesh policy of each pattern last changed, in logical time.
	versions *versions

	schedules *schedules

	// hasReserved is set once this node has heard of a topic with a reserved name.
	hasReserved atomic.Bool

	// mu is held while policies are put into force, and guards the fields up to wakeMu.
	mu sleep.Mutex

	// started is set once policies have been put into force. Until then, Apply also applies file.
	started bool

	// file holds the policies of this node's config file.
	file []policy.Rule

	// applied holds the encoded mesh policies in force by pattern, so that an unchanged text is not
	// logged and decoded again.
	applied map[string]string

	// wakeMu guards the fields below. It is apart from mu, under which the queues call Notice.
	wakeMu sync.Mutex

	// readers has an item for each call of Changes, to be woken when its settings change.
	readers []reader

	// watchers holds the sets that Watch has returned. Each change adds the affected topics to all of
	// them.
	watchers []*dirty.Topics
}

// NewStore returns a Store with the policies of a config file, which Apply puts into force.
func NewStore(o Options, file []policy.Rule) *Store {
	p := &Store{o: &o, file: file, versions: newVersions(), applied: map[string]string{}}
	p.schedules = &schedules{ofMesh: map[string]string{}}
	p.now.Store(newSnapshot(nil))
	return p
}

// Rules returns all policies in force, the most general first. There may be thousands.
func (p *Store) Rules() policy.Rules { return p.now.Load().Rules() }

// RulesOf returns those of Rules that decide the policies of a topic and its channels.
func (p *Store) RulesOf(topic string) policy.Rules { return p.now.Load().RulesOf(topic) }

// For returns the effective policy of a topic.
func (p *Store) For(topic string) policy.Limits { return p.ForChannel(topic, "") }

// ForChannel returns the effective policy of a channel.
func (p *Store) ForChannel(topic, channel string) policy.Limits {
	l := p.now.Load().ForChannel(topic, channel)
	if l.FollowsMesh() {
		return l.AtHome(p.o.HomeOf(topic))
	}
	return l
}

// Replicas returns the distinct replica counts above 1 that the policies ask for.
func (p *Store) Replicas() []int { return slices.Sorted(maps.Keys(p.now.Load().replicas)) }

// HasReserved reports whether this node has heard of a topic with a reserved name since its start.
func (p *Store) HasReserved() bool { return p.hasReserved.Load() }

// Homed reports whether any topic may have a home, by a policy or by its reserved name.
func (p *Store) Homed() bool { return p.now.Load().homed > 0 || p.hasReserved.Load() }

// store commits the encoded policy of a pattern by Raft, or gossips it if there is no catalog group.
// An empty text removes the policy. The caller must then apply the change, and persist the registry.
// describe is that of registry.Policies.Edit.
func (p *Store) store(ctx context.Context, pattern, text string, describe func(now uint64) string) error {
	tooLong := fmt.Errorf("%w: %s is too long", policy.ErrInvalid, pattern)
	if c := p.o.Catalog; c != nil && c.Active() {
		cmd := p.o.Registry.Intents.PolicyProposal(pattern, text)
		if cmd == nil {
			return tooLong
		}
		if _, err := c.Apply(ctx, cmd); err != nil {
			return err
		}
	} else if !p.o.Registry.Policies.Edit(pattern, text, describe) {
		return tooLong
	}
	return nil
}

// maxPolicies limits the policies of the mesh. Only the node that takes a change checks it: if the
// others did too, what they keep would depend on the order in which changes arrive.
const maxPolicies = 10_000

// checkRoom returns an error if policies for the added patterns would exceed maxPolicies.
func (p *Store) checkRoom(added ...string) error {
	if inForce := p.now.Load().ofMesh; len(added) > 0 && inForce+len(added) > maxPolicies {
		return fmt.Errorf("%w: a mesh may have %d policies, and this one would have %d: delete some first",
			policy.ErrInvalid, maxPolicies, inForce+len(added))
	}
	return nil
}

// SinglesOut reports whether a rule for channels applies to a channel.
func (p *Store) SinglesOut(topic, channel string) bool {
	return p.now.Load().SinglesOut(topic, channel)
}

// CheckOpen refuses a topic that is being restored, whether or not this node has it.
func (p *Store) CheckOpen(topic string) error {
	return queue.CheckOpen(topic, new(p.For(topic)))
}

// CheckTopicLimit refuses a topic that no node has if its pattern already has max-topics topics. A topic that is being
// restored passes, because the restore has checked the limit beforehand.
func (p *Store) CheckTopicLimit(topic string) error {
	rules := p.RulesOf(topic)
	_, limit := rules.TopicLimit(topic)
	if limit == 0 || p.o.Registry.Lookups.Known(topic, "") || p.For(topic).Restoring {
		return nil
	}
	return checkPatternLimit(rules, topic, p.knownTopics())
}

// checkPatternLimit returns an error if max-topics forbids a topic beside the others.
func checkPatternLimit(rules policy.Rules, topic string, others []string) error {
	pattern, limit := rules.TopicLimit(topic)
	if limit == 0 {
		return nil
	}
	all := slices.DeleteFunc(slices.Clone(others), func(name string) bool { return !policy.Concerns(pattern, name) })
	slices.Sort(all)
	all = slices.Compact(all)
	if len(all) < limit || slices.Contains(all, topic) {
		return nil
	}
	return fmt.Errorf("%w topics: the policy for %s allows %d (%s)", queue.ErrTooMany, pattern, limit, policy.MaxTopics)
}

// JudgesByAge reports whether any policy has retain, message-ttl or dedupe, which go by the age of
// messages and so depend on the clock.
func (p *Store) JudgesByAge() bool { return p.now.Load().byAge > 0 || p.hasReserved.Load() }

// KeepsMessages reports whether any policy keeps messages or their ids, as retain, dedupe and
// dead-letter do.
func (p *Store) KeepsMessages() bool { return p.now.Load().keeping > 0 }

// checkTopicCount returns an error if a mesh with that many topics may not get another.
func (o *Options) checkTopicCount(topics int) error {
	if o.MaxTopics > 0 && topics >= o.MaxTopics {
		return fmt.Errorf("%w topics: this node registers no more once the mesh has %d (max-topics)", queue.ErrTooMany, o.MaxTopics)
	}
	return nil
}

// checkChannelCount returns an error if a topic with that many channels may not get another.
func (o *Options) checkChannelCount(channels int) error {
	if o.MaxTopicChannels > 0 && channels >= o.MaxTopicChannels {
		return fmt.Errorf("%w channels: this node registers no more once a topic has %d (max-topic-channels)", queue.ErrTooMany, o.MaxTopicChannels)
	}
	return nil
}

// CheckNewChannel refuses a channel of a topic that takes no consumers, because it would take the dead letters or results, and
// its delete would drop them. A restore may bring back one that a node of release 1.2 has made.
func (p *Store) CheckNewChannel(topic string) error {
	if err := queue.CheckConsumable(topic); err != nil && !p.For(topic).Restoring {
		return err
	}
	return nil
}

// CheckNewName applies the limits on topics and channels to a name that is created at the lookup port. That makes no
// queue, so the broker's limits miss it, but every node keeps the name in memory.
func (p *Store) CheckNewName(topic, channel string) error {
	if err := p.CheckNewChannel(topic); err != nil && channel != "" {
		return err
	}
	o, r := p.o, p.o.Registry
	topics, channels := r.Lookups.Count(topic)
	if err := o.checkTopicCount(topics); err != nil && !r.Lookups.Known(topic, "") {
		return err
	}
	if err := o.checkChannelCount(channels); err != nil && !r.Lookups.Known(topic, channel) {
		return err
	}
	return p.CheckTopicLimit(topic)
}

// Version returns a number that rises with each change of a mesh policy that matches a topic.
// Policies for channels and those of the config file do not count.
func (p *Store) Version(topic string) uint64 { return p.versions.sum(topic) }
