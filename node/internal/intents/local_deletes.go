package intents

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// A channel that is deleted on one node comes back there with the node's next message, as long as another node has it. Its
// consumers rely on the relay, so they may never connect to that node, and would miss the message.
//
// On a busy topic, a script that deletes a channel node by node would therefore never finish. So the
// delete on the last node also removes the remains of the channel: the copies that have only just
// come back, and its pause.

// The answers to copyCall. Any other means that the node keeps the channel as it is.
const (
	copyAbsent = "absent"

	// copyCameBack says that the channel has returned within recreateDelay of its delete there, and
	// that nobody would miss it.
	copyCameBack = "came back"

	// copyNeeded says that somebody would miss the returned channel, but that its pause is that of the
	// deleted one.
	copyNeeded = "needed"
)

// copyCall asks a node about its copy of a channel that the asker has just deleted.
var copyCall = peers.Call[api.QueueName, string]{
	Name: "channel-copy", Question: peers.JSON[api.QueueName](4 << 10), Answer: peers.Text, CallOptions: peers.ChangeOptions,
}

// localDeletes tracks the channels that were deleted on this node alone.
type localDeletes struct {
	// used is set once awaited has had an entry. Until then a publish pays only for reading it.
	used atomic.Bool

	// awaited holds the names of the topics whose next message brings channels back. Each value is a new
	// *int, so that BringBack removes only the mark that it has seen.
	awaited sync.Map

	// recent maps each api.QueueName that was deleted within recreateDelay to its *recentDelete.
	recent sync.Map
}

// recentDelete tells the copies of a channel before and after a delete apart.
type recentDelete struct {
	// deleted is the channel that the delete removes, and wasPaused its state at that time.
	deleted   *queue.Channel
	wasPaused bool

	// cameBack is the copy that the node has made by itself since, rather than for one of its clients.
	cameBack atomic.Pointer[queue.Channel]
}

// await makes the next message of a topic bring its deleted channels back.
func (ld *localDeletes) await(topic string) {
	ld.awaited.Store(topic, new(int))
	ld.used.Store(true)
}

// noteDelete remembers for recreateDelay that a channel is being deleted.
func (ld *localDeletes) noteDelete(c *queue.Channel) {
	name, d := nameOf(c), &recentDelete{deleted: c, wasPaused: c.Paused()}
	ld.recent.Store(name, d)
	time.AfterFunc(recreateDelay, func() { ld.recent.CompareAndDelete(name, d) })
}

// noteCopies records which of some channels, which a topic has just copied from other nodes, follow a recent delete.
func (ld *localDeletes) noteCopies(t *queue.Topic, channels []string) {
	for _, channel := range channels {
		d, found := ld.recent.Load(api.QueueName{Topic: t.Name(), Channel: channel})
		if c := t.FindChannel(channel); found && c != nil {
			d.(*recentDelete).cameBack.Store(c)
		}
	}
}

// deleteBefore returns the recent delete after which a channel was created, or nil.
func (ld *localDeletes) deleteBefore(c *queue.Channel) *recentDelete {
	if d, found := ld.recent.Load(nameOf(c)); found && d.(*recentDelete).deleted != c {
		return d.(*recentDelete)
	}
	return nil
}

func nameOf(c *queue.Channel) api.QueueName {
	return api.QueueName{Topic: c.Topic(), Channel: c.Name()}
}

// AwaitsMessage reports whether BringBack may have work to do for a topic. It does not block.
func (k *ChannelKeeper) AwaitsMessage(topic string) bool {
	if !k.localDeletes.used.Load() {
		return false
	}
	_, awaits := k.localDeletes.awaited.Load(topic)
	return awaits
}

// BringBack creates the channels of a topic that were deleted on this node alone and live on others. Call it before
// storing new messages. If it fails, the topic refuses them until Run has created the channels.
func (k *ChannelKeeper) BringBack(topic string) {
	if !k.AwaitsMessage(topic) {
		return
	}
	defer k.beginCopy(topic)()
	mark, awaits := k.localDeletes.awaited.Load(topic)
	if !awaits { // another publisher was first
		return
	}
	defer k.localDeletes.awaited.CompareAndDelete(topic, mark) // afterwards, so that other publishers wait for the channels
	t := k.broker.FindTopic(topic)
	if t == nil {
		return
	}
	wanted, deleted := k.missing(t)
	if len(deleted) > 0 {
		k.log.Info("recreating channels that other nodes still have", "topic", topic, "channels", deleted)
	}
	if err := k.addCopies(t, append(wanted, deleted...)); err != nil {
		k.retryLater(&k.failed, topic)
	}
}

// deleteChannelLocally deletes a non-ephemeral channel on this node alone. If all other nodes have done so
// too, it removes the remains of the channel.
func (in *Intents) deleteChannelLocally(ctx context.Context, i registry.Intent) error {
	t, c := in.findChannel(i.Topic, i.Channel)
	if c == nil {
		return in.deleteAfterCatchUp(ctx, i, nil) // it knows when a repeat is no error
	}
	in.neighbours.catchUp(in.peers.Near(), i.Topic) // to know who else has the channel; gossip brings word of a silent node later
	in.Channels.localDeletes.noteDelete(c)
	if err := in.deleteAfterCatchUp(ctx, i, nil); err != nil {
		return err
	}
	// If this node leads the journal of another, the channel is back already.
	in.Channels.localDeletes.noteCopies(t, []string{i.Channel})
	in.Channels.match(i.Topic) // now, because the next publish may follow at once
	if err := in.removeRemains(Everywhere(ctx), i); err != nil {
		in.o.Log.Warn("failed to remove the remains of a deleted channel", "topic", i.Topic, "channel", i.Channel, "err", err)
	}
	return nil
}

// findChannel returns a local channel and its topic. Either is nil if this node lacks it.
func (in *Intents) findChannel(topic, channel string) (*queue.Topic, *queue.Channel) {
	if t := in.broker.FindTopic(topic); t != nil {
		return t, t.FindChannel(channel)
	}
	return nil, nil
}

// removeRemains acts once every node has made the delete i for itself. It deletes the copies that have
// come back unasked, or else only ends the channel's pause. A delete for the whole mesh is avoided
// where possible, because it would also hit a consumer that subscribes again meanwhile.
func (in *Intents) removeRemains(ctx context.Context, i registry.Intent) error {
	copies, allDeleted := in.askForCopies(ctx, i)
	switch {
	case !allDeleted:
		return nil
	case copies[copyCameBack] && !copies[copyNeeded]:
		return in.Delete(ctx, i)
	case in.isOnAbsentNode(i):
		return nil // that node has stopped empty, but its consumers may be waiting for it
	case in.registry.Intents.Paused(i.Topic, i.Channel):
		return in.change(ctx, registry.Intent{Kind: registry.Pause, Topic: i.Topic, Channel: i.Channel})
	}
	return nil
}

// askForCopies returns the set of answers to copyCall, if certainly all nodes of the topic have
// deleted the channel of i or never had it. It does not count nodes that have stopped empty.
func (in *Intents) askForCopies(ctx context.Context, i registry.Intent) (copies map[string]bool, allDeleted bool) {
	name := api.QueueName{Topic: i.Topic, Channel: i.Channel}
	answers, missing := copyCall.AskAll(ctx, in.peers, in.peers.Holders(i.Topic), name)
	copies = map[string]bool{}
	for _, a := range answers {
		switch a.Value {
		case copyAbsent, copyCameBack, copyNeeded:
			copies[a.Value] = true
		default:
			return nil, false
		}
	}
	return copies, missing == nil
}

// isOnAbsentNode reports whether a node that is down, and not gone for good, has the channel of i.
func (in *Intents) isOnAbsentNode(i registry.Intent) bool {
	return slices.ContainsFunc(in.registry.Documents(), func(d registry.DocumentStatus) bool {
		return !d.Alive && !d.GoneForGood() && in.registry.Lacks(d.Owner, i.Topic, []string{i.Channel}) == nil
	})
}

// answerCopy handles copyCall. It first learns of the asker's delete, so that an absent channel stays absent.
func (in *Intents) answerCopy(ctx context.Context, name api.QueueName) (string, error) {
	if asker := peers.Asker(ctx); asker != "" {
		if err := in.peers.CatchUp(ctx, asker); err != nil {
			return "", err
		}
	}
	lock := in.Channels.copyLock(name.Topic)
	lock.Lock()
	defer lock.Unlock()
	t, c := in.findChannel(name.Topic, name.Channel)
	if c == nil {
		return copyAbsent, nil
	}
	switch d := in.Channels.localDeletes.deleteBefore(c); {
	case d == nil:
		return "", nil
	case d.cameBack.Load() == c && !isConsumed(c) && !in.holdsBacklog(t, c):
		return copyCameBack, nil
	case d.wasPaused:
		return copyNeeded, nil
	}
	return "", nil
}

// isConsumed reports whether a channel has a consumer on this node, or has had one that expects the
// messages of all nodes when it returns.
func isConsumed(c *queue.Channel) bool { return c.LocalConsumers().Count > 0 || c.Shared() }

// holdsBacklog reports whether a channel may have messages that would wait in its topic if it had stayed deleted.
func (in *Intents) holdsBacklog(t *queue.Topic, c *queue.Channel) bool {
	isSibling := func(other *queue.Channel) bool { return other != c && !other.Ephemeral() }
	if slices.ContainsFunc(t.Channels(), isSibling) {
		return false
	}
	_, inChannel := in.broker.MayHaveBacklog(t.Name(), c.Name())
	return inChannel
}
