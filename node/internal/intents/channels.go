package intents

import (
	"context"
	"errors"
	"hash/crc32"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/loglimit"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// channelsRetry is the wait before Run tries a topic again.
const channelsRetry = time.Second

var errChannelDeleted = errors.New("the channel was deleted")

// ChannelKeeper gives each topic of this node the non-ephemeral channels that the mesh wants it to have (see missing). It compares states, so a
// node that was busy, hung or away catches up as soon as its registry does. It creates no topic, and deletes only provisional channels.
type ChannelKeeper struct {
	broker     *queue.Broker
	registry   *registry.Registry
	neighbours neighbours
	policyOf   func(topic string) policy.Limits
	local      *Applier
	log        *slog.Logger
	logLimit   loglimit.Limiter

	// awaitCatalog catches up with Raft, if the changes to a topic go through it.
	awaitCatalog func(ctx context.Context, topic string) error

	// joined is set by Join, once a node that expects others has looked for them.
	joined atomic.Bool

	// createdOffline holds the names of the topics that were created while no other node answered.
	// They get all channels of the mesh as soon as one does.
	createdOffline sync.Map

	// failed holds the names of the topics that Run has to match again.
	failed sync.Map

	// unfinished wakes Run for a new name in createdOffline or failed.
	unfinished chan struct{}

	// copying holds the locks of beginCopy. A hash of the topic chooses one, so that a topic whose
	// journal is slow holds up few others.
	copying [64]sleep.Mutex

	localDeletes localDeletes
}

// Run creates the missing channels of each topic whose channels or policy may have changed, and retries failures, until
// ctx is done.
func (k *ChannelKeeper) Run(ctx context.Context, policyChanges *dirty.Topics) {
	local := k.broker.Watch()
	defer local.Close()
	var retry <-chan time.Time
	for due := k.topicNames(); ; {
		for _, topic := range due {
			if seeded.Sometimes(seeded.MissChannel, 1) {
				break
			}
			if ctx.Err() == nil {
				k.match(topic)
			}
		}
		if retry == nil && (hasNames(&k.failed) || hasNames(&k.createdOffline)) {
			retry = time.After(channelsRetry)
		}
		select {
		case <-ctx.Done():
			return
		case <-k.registry.Intents.Growth():
			due = k.registry.Intents.Grown()
		case <-local.C():
			due = withNonEphemeralChanges(local.Take())
		case <-policyChanges.C():
			due = policyChanges.Take()
		case <-k.unfinished: // only to schedule the retry
			due = nil
		case <-retry:
			k.matchCreatedOffline()
			due, retry = nil, nil
			for topic := range k.failed.Range {
				k.failed.Delete(topic)
				due = append(due, topic.(string))
			}
		}
	}
}

// withNonEphemeralChanges returns the changed topics, except those in which only ephemeral channels have changed. A nil set
// of channels means that the whole topic has changed.
func withNonEphemeralChanges(changed dirty.Set) (topics []string) {
	for topic, channels := range changed {
		if channels == nil || slices.ContainsFunc(slices.Collect(maps.Keys(channels)), isNonEphemeral) {
			topics = append(topics, topic)
		}
	}
	return topics
}

func (k *ChannelKeeper) topicNames() (all []string) {
	for _, t := range k.broker.Topics() {
		all = append(all, t.Name())
	}
	return all
}

// Join gives the topics that were loaded from disk their missing channels. It is called at the end of the first sync.
func (k *ChannelKeeper) Join() {
	k.joined.Store(true)
	for _, t := range k.broker.Topics() {
		if awaitsFirstChannel(t) { // it may have been created offline before the restart
			k.retryLater(&k.createdOffline, t.Name())
		}
		k.match(t.Name())
	}
}

// awaitsFirstChannel reports whether a topic has messages and no channel.
func awaitsFirstChannel(t *queue.Topic) bool {
	if len(t.Channels()) > 0 {
		return false
	}
	_, waiting, _ := t.Peek(0)
	return waiting > 0
}

// applyCreate creates a topic's missing channels after an explicit create of one of them. Such a create also undoes an
// earlier delete of that channel on this node alone.
func (k *ChannelKeeper) applyCreate(topic, channel string) {
	k.registry.Intents.SetDeclined(topic, channel, false)
	k.match(topic)
}

// match creates the wanted channels that a topic lacks, if this node has the topic. If it reports a failure, Run tries again.
func (k *ChannelKeeper) match(topic string) (matched bool) {
	t := k.broker.FindTopic(topic)
	switch {
	case t == nil:
		k.createdOffline.Delete(topic)
		k.registry.Intents.SettleCachedChannels(topic)
		return true
	case t.Joining() && !k.joined.Load(): // it must first get the policies and deletes that it missed
		k.retryLater(&k.failed, topic)
		return false
	}
	defer k.settleProvisional(t)()
	err := k.addMissing(t)
	if err != nil {
		k.retryLater(&k.failed, topic)
	}
	return err == nil
}

// addMissing creates the wanted channels that a topic lacks, and notes if others await its next message.
func (k *ChannelKeeper) addMissing(t *queue.Topic) error {
	k.waiveDeleted(t)
	wanted, deleted := k.missing(t)
	if len(deleted) > 0 {
		k.localDeletes.await(t.Name())
	}
	if len(wanted) == 0 {
		return nil
	}
	k.catchUpBeforeFirstChannel(t)
	defer k.beginCopy(t.Name())()
	wanted, _ = k.missing(t) // again, because a delete may have come meanwhile
	return k.addCopies(t, wanted)
}

// addCopies creates channels that other nodes have, after beginCopy. It logs a failure as well as returning it.
func (k *ChannelKeeper) addCopies(t *queue.Topic, channels []string) error {
	err := t.AddChannels(channels)
	k.localDeletes.noteCopies(t, channels)
	if err != nil && !errors.Is(err, queue.ErrExiting) {
		if repeated, ok := k.logLimit.Allow(t.Name()); ok {
			k.log.Warn("failed to create a channel that other nodes have", "topic", t.Name(), "err", err, "repeated", repeated)
		}
	}
	return err
}

// waiveDeleted stops a topic from waiting for channels that it failed to create, if they have been deleted since.
func (k *ChannelKeeper) waiveDeleted(t *queue.Topic) {
	for _, channel := range t.Owed() {
		if k.isDeleted(t.Name(), channel) {
			t.Waive(channel)
		}
	}
}

func (k *ChannelKeeper) isDeleted(topic, channel string) bool {
	_, deleted := k.registry.Intents.Deleted(topic, channel)
	return deleted
}

// retryLater adds a topic to a set, k.createdOffline or k.failed, and wakes Run to schedule the retry.
func (k *ChannelKeeper) retryLater(topics *sync.Map, topic string) {
	topics.Store(topic, nil)
	sleep.Signal(k.unfinished)
}

// catchUpBeforeFirstChannel syncs the registry with the linked nodes if a topic has messages and no channel. Its first
// channels take all those messages, so they must be created together, and gossip would bring them one by one.
func (k *ChannelKeeper) catchUpBeforeFirstChannel(t *queue.Topic) {
	if awaitsFirstChannel(t) {
		k.neighbours.catchUp(k.neighbours.peers.Near(), t.Name()) // a silent node must not block delivery, so failures are ignored
	}
}

// missing returns the channels that a local topic still needs: those it failed to create, those created mesh-wide, and
// those whose consumers expect relayed messages. A topic needs every known channel if it has a home, which any node may
// lead next, or if it was created while no other node answered. It needs those in deleted only for its next message: they
// were deleted on this node alone, and live on others.
func (k *ChannelKeeper) missing(t *queue.Topic) (wanted, deleted []string) {
	wanted = slices.DeleteFunc(t.Owed(), func(channel string) bool { return k.isDeleted(t.Name(), channel) })
	have := slices.Clone(wanted)
	// The topic is read before the registry, which a delete changes first, so that a deleted channel never looks missing.
	for _, c := range t.Channels() {
		if isNonEphemeral(c.Name()) {
			have = append(have, c.Name())
		}
	}
	slices.Sort(have)
	others := k.registry.Intents.ChannelsBeyond(t.Name(), have)
	if len(others) == 0 {
		return wanted, nil
	}
	limits := k.policyOf(t.Name())
	_, createdOffline := k.createdOffline.Load(t.Name())
	for _, c := range others {
		expectsRelay := c.Shared && !limits.NoRelay
		switch {
		case limits.Homed():
			wanted = append(wanted, c.Name)
		case c.LivesOn && !limits.NoRelay:
			deleted = append(deleted, c.Name)
		case c.Declined:
		case c.Created, expectsRelay, createdOffline:
			wanted = append(wanted, c.Name)
		}
	}
	return wanted, deleted
}

// Need creates a channel at once because another node has a consumer or a message for it, even if gossip has not
// brought it yet. It fails if the channel was deleted, which that node may not know yet.
func (k *ChannelKeeper) Need(t *queue.Topic, channel string) error {
	if t.FindChannel(channel) != nil {
		return nil
	}
	k.catchUpBeforeFirstChannel(t)
	defer k.beginCopy(t.Name())()
	if t.FindChannel(channel) != nil { // another copy was first
		return nil
	}
	if k.wouldRevive(t.Name(), channel) {
		return errChannelDeleted
	}
	wanted, _ := k.missing(t)
	others := slices.DeleteFunc(wanted, func(name string) bool { return name == channel })
	err := t.AddChannels(append([]string{channel}, others...))
	if t.FindChannel(channel) != nil {
		return nil // Run retries the other channels
	}
	return err
}

// wouldRevive reports whether a channel was deleted, alone or just now with its topic, and has not been created again.
func (k *ChannelKeeper) wouldRevive(topic, channel string) bool {
	wasDeleted := k.isDeleted(topic, channel) || k.registry.Intents.RecentlyDeleted(topic)
	return wasDeleted && !k.registry.Lookups.Known(topic, channel)
}

// copyQueues returns a topic that other nodes have, after creating it and some of its channels where
// they are missing. It asks allowed just before each, with "" for the topic, because a new queue may
// wait for its journal, and the next one may be deleted meanwhile.
func (k *ChannelKeeper) copyQueues(topic string, channels []string, allowed func(channel string) bool) (*queue.Topic, error) {
	t := k.broker.FindTopic(topic)
	lacks := func(channel string) bool { return channel != "" && t.FindChannel(channel) == nil }
	if t != nil && !slices.ContainsFunc(channels, lacks) {
		return t, nil
	}
	k.broker.AwaitSync() // before beginCopy, whose lock the first sync needs
	defer k.beginCopy(topic)()
	var err error
	if t = k.broker.FindTopic(topic); t == nil {
		if !allowed("") {
			return nil, queue.ErrTopicNotFound
		}
		t, err = k.broker.Topic(topic)
	}
	for _, channel := range channels {
		if err == nil && lacks(channel) && allowed(channel) {
			_, err = t.Channel(channel)
		}
	}
	return t, err
}

// ForRelay returns the channel from which to relay messages to another node's consumers, and creates it if needed. An
// ephemeral one disappears when its subscriptions end.
func (k *ChannelKeeper) ForRelay(topic, channel string) (*queue.Channel, error) {
	t := k.broker.FindTopic(topic)
	if t == nil {
		return nil, queue.ErrTopicNotFound
	}
	if names.Ephemeral(channel) {
		if !t.Flowing() && !t.PassesThrough() { // the ephemeral one must not take the waiting messages away from the others
			k.catchUpBeforeFirstChannel(t)
			k.match(topic)
		}
		return t.Channel(channel)
	}
	if err := k.Need(t, channel); err != nil {
		return nil, err
	}
	if c := t.FindChannel(channel); c != nil {
		return c, nil
	}
	return nil, errChannelDeleted
}

// beginCopy locks a topic for creating queues that other nodes already have. Until end is called, new queues keep their
// logical creation times from those nodes. With new times they would survive a delete that is on its way.
//
// A queue that is created for the second time does get a new time, because a client may have asked
// for it after a delete. So the caller creates each queue at most once, and only if it has found,
// in this order, that the queue is missing and that the registry knows no delete.
func (k *ChannelKeeper) beginCopy(topic string) (end func()) {
	lock := k.copyLock(topic)
	lock.Lock()
	k.local.Refresh(topic) // a queue that a client has just created is no copy, and its log has a new time already
	endInherit := k.registry.Intents.Inherit(topic)
	return func() {
		k.local.Register(topic)
		endInherit()
		lock.Unlock()
	}
}

func (k *ChannelKeeper) copyLock(topic string) *sleep.Mutex {
	return &k.copying[crc32.ChecksumIEEE([]byte(topic))%uint32(len(k.copying))]
}

// OfNewTopic returns all channels that the mesh knows for a topic. The registry may lag, so it also asks the linked nodes, unless the topic
// was just deleted and they may still have it.
func (k *ChannelKeeper) OfNewTopic(topic string) []string {
	if k.registry.Intents.RecentlyDeleted(topic) {
		return k.registry.Lookups.Channels(topic)
	}
	theirs, answered := k.neighbours.channels(topic)
	// A node that expects or knows others may have missed their channels, so it asks again later.
	if len(answered) == 0 && (k.joined.Load() || len(k.neighbours.peers.Members()) > 1) {
		k.retryLater(&k.createdOffline, topic)
	}
	return append(k.withoutDeleted(topic, theirs, answered), k.registry.Lookups.Channels(topic)...)
}

// withoutDeleted removes the deleted channels from those that some nodes have named. Such a node
// has either not applied the delete yet, or has the channel again, and only its registry tells
// which. If that cannot be fetched, the channel stays, so that it misses no message.
func (k *ChannelKeeper) withoutDeleted(topic string, channels []string, namedBy peers.Members) []string {
	isDeleted := func(channel string) bool { return k.isDeleted(topic, channel) }
	if !slices.ContainsFunc(channels, isDeleted) || k.neighbours.catchUp(namedBy, topic) != nil {
		return channels
	}
	ctx, cancel := context.WithTimeout(context.Background(), peers.ChangeOptions.Timeout)
	defer cancel()
	if slices.ContainsFunc(channels, isDeleted) && k.awaitCatalog(ctx, topic) != nil { // it may hold a later create
		return channels
	}
	return slices.DeleteFunc(channels, isDeleted)
}

func hasNames(topics *sync.Map) bool {
	for range topics.Range {
		return true
	}
	return false
}

// matchCreatedOffline gives the topics that were created while no other node answered all channels of the mesh, as soon
// as the registry could be synced with one node.
func (k *ChannelKeeper) matchCreatedOffline() {
	if !hasNames(&k.createdOffline) {
		return
	}
	near := k.neighbours.peers.Near()
	if silent := k.neighbours.catchUp(near, ""); len(silent) == len(near) {
		return
	}
	for topic := range k.createdOffline.Range {
		if k.match(topic.(string)) {
			k.createdOffline.Delete(topic)
		}
	}
}
