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
// On a busy topic, a script that deletes a channel node by node would therefore never finish. So the delete on the last node also
// removes the copies that have only just come back.

// The answers to copyCall. Any other means that the node keeps the channel.
const (
	copyAbsent   = "absent"
	copyCameBack = "came back" // within recreateDelay of its delete, and nobody would miss it
)

// copyCall asks a node about its copy of a channel that the asker has just deleted.
var copyCall = peers.Call[api.QueueName, string]{
	Name: "channel-copy", Question: peers.JSON[api.QueueName](4 << 10), Answer: peers.Text, Terms: peers.ChangeTerms,
}

// comebacks tracks the channels that were deleted on this node alone.
type comebacks struct {
	used    atomic.Bool // awaited has had an entry; without one a publish pays only for this load
	awaited sync.Map    // maps the name of a topic whose next message brings channels back to an *int that is new with each mark
	recent  sync.Map    // maps each api.QueueName that was deleted within recreateDelay to its *recentDelete
}

type recentDelete struct{ cameBack atomic.Pointer[queue.Channel] }

func (cb *comebacks) await(topic string) {
	cb.awaited.Store(topic, new(int))
	cb.used.Store(true)
}

func (cb *comebacks) noteDelete(name api.QueueName) {
	d := new(recentDelete)
	cb.recent.Store(name, d)
	time.AfterFunc(recreateDelay, func() { cb.recent.CompareAndDelete(name, d) })
}

// noteCopies records which of some channels, which a topic has just copied from other nodes, follow a recent delete.
func (cb *comebacks) noteCopies(t *queue.Topic, channels []string) {
	for _, channel := range channels {
		if d, found := cb.recent.Load(api.QueueName{Topic: t.Name(), Channel: channel}); found {
			d.(*recentDelete).cameBack.Store(t.FindChannel(channel))
		}
	}
}

// justCameBack reports whether a channel is a copy that follows a recent delete, rather than one that somebody has asked for.
func (cb *comebacks) justCameBack(c *queue.Channel) bool {
	d, found := cb.recent.Load(api.QueueName{Topic: c.Topic(), Channel: c.Name()})
	return found && d.(*recentDelete).cameBack.Load() == c
}

// AwaitsMessage reports whether BringBack may have work to do for a topic. It does not block.
func (k *ChannelKeeper) AwaitsMessage(topic string) bool {
	if !k.comebacks.used.Load() {
		return false
	}
	_, awaits := k.comebacks.awaited.Load(topic)
	return awaits
}

// BringBack creates the channels of a topic that were deleted on this node alone and live on others. Call it before
// storing new messages. If it fails, the topic refuses them until Run has created the channels.
func (k *ChannelKeeper) BringBack(topic string) {
	if !k.AwaitsMessage(topic) {
		return
	}
	defer k.beginCopy(topic)()
	mark, awaits := k.comebacks.awaited.Load(topic)
	if !awaits { // another publisher was first
		return
	}
	defer k.comebacks.awaited.CompareAndDelete(topic, mark) // afterwards, so that other publishers wait for the channels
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

// deleteChannelLocally deletes a lasting channel on this node alone. If the only copies left have just come back after
// such a delete, it deletes those too.
func (in *Intents) deleteChannelLocally(ctx context.Context, i registry.Intent) error {
	if err := in.Local.Find(i.Topic, i.Channel); err != nil {
		return in.deleteAfterCatchUp(ctx, i, nil) // which knows when a repeat is no error
	}
	name := api.QueueName{Topic: i.Topic, Channel: i.Channel}
	in.neighbours.catchUp(in.peers.Near(), i.Topic) // to know who else has the channel; gossip brings word of a silent node later
	in.Channels.comebacks.noteDelete(name)
	if err := in.deleteAfterCatchUp(ctx, i, nil); err != nil {
		return err
	}
	in.Channels.match(i.Topic) // now, because the next publish may follow at once
	if in.onlyCameBack(ctx, name) {
		if err := in.Delete(Everywhere(ctx), i); err != nil {
			in.o.Log.Warn("failed to delete the last copies of a channel", "topic", i.Topic, "channel", i.Channel, "err", err)
		}
	}
	return nil
}

// onlyCameBack reports whether a channel has just come back on some node, and certainly no node keeps it.
func (in *Intents) onlyCameBack(ctx context.Context, name api.QueueName) (cameBack bool) {
	answers, missing := copyCall.AskAll(ctx, in.peers, in.peers.Holders(name.Topic), name)
	for _, a := range answers {
		switch a.Value {
		case copyAbsent:
		case copyCameBack:
			cameBack = true
		default:
			return false
		}
	}
	return cameBack && missing == nil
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
	t := in.broker.FindTopic(name.Topic)
	if t == nil {
		return copyAbsent, nil
	}
	switch c := t.FindChannel(name.Channel); {
	case c == nil:
		return copyAbsent, nil
	case in.Channels.comebacks.justCameBack(c) && c.LocalConsumers().Count == 0 && !in.holdsBacklog(t, c):
		return copyCameBack, nil
	}
	return "", nil
}

// holdsBacklog reports whether a channel has messages that would wait in its topic if it had stayed deleted.
func (in *Intents) holdsBacklog(t *queue.Topic, c *queue.Channel) bool {
	isSibling := func(other *queue.Channel) bool { return other != c && !other.Ephemeral() }
	if slices.ContainsFunc(t.Channels(), isSibling) {
		return false
	}
	hasMessages := func(s api.Channel) bool { return s.Depth+s.InFlight+s.Deferred > 0 }
	return slices.ContainsFunc(in.broker.Stats(t.Name(), c.Name()), func(s api.Topic) bool {
		return slices.ContainsFunc(s.Channels, hasMessages)
	})
}
