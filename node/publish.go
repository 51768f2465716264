package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Every message comes into a node here, and every consumer too:
//
//	from                      by                creates a missing topic          if this node cannot store it
//	a client, by TCP or HTTP  Publish           unless auto-create is false      it is forwarded
//	a queue of this node      republish         always                           it is forwarded, or stays in its queue
//	a node that forwards      receiveForwarded  as a client, unless just deleted that node tries the next one
//	a node that drains        receiveDrained    unless it was just deleted       that node tries the next one
//	a backup                  Restore           never                            the command tries the next one
//
// "Forwarded" means to any node that can take it (forward.go), or to the topic's home if it has one (home.go).

// ErrDeleted refuses to create a topic again that was just deleted, for somebody who may not have learnt of that yet.
var ErrDeleted = errors.New("topic was deleted a moment ago")

// Topic returns a topic for a publisher, and creates it if it is missing. It waits for the first sync: until then the topic's policy may
// be outdated, or the topic deleted.
func (n *Node) Topic(name string) (*queue.Topic, error) {
	n.broker.AwaitSync()
	return n.findOrCreate(name)
}

func (n *Node) findOrCreate(name string) (*queue.Topic, error) {
	if t := n.broker.FindTopic(name); t != nil {
		return t, nil
	}
	if err := n.mayCreate(name); err != nil {
		return nil, err
	}
	return n.broker.Topic(name)
}

// Channel returns a channel for a consumer, and creates it and its topic if they are missing. It does not recreate a topic that was
// deleted a moment ago, because consumers reconnect before they learn of the delete. A node that is alone always creates it, like a
// stock nsqd.
func (n *Node) Channel(topic, channel string) (*queue.Channel, error) {
	if n.wasJustDeleted(topic) && n.o.LiveNodes() > 0 {
		return nil, ErrDeleted
	}
	t, err := n.findOrCreate(topic)
	if err != nil {
		return nil, err
	}
	return t.Channel(channel)
}

func (n *Node) wasJustDeleted(topic string) bool {
	return n.broker.FindTopic(topic) == nil && n.registry.StillDeleted(topic)
}

// Publish stores a client's batch here, or on another node if this one cannot take it. See queue.Topic.Put.
func (n *Node) Publish(t *queue.Topic, batch []message.Message) error {
	for {
		p := t.Policy() // before the put, so that a change in between is noticed
		err := t.Put(batch)
		switch {
		case !othersMayTake(err):
			return err
		case homeOf(p) != homeOf(t.Policy()):
			continue
		case homeOf(p).IsZero():
			return n.Forward(t.Name(), batch, err)
		}
		if err = n.publishAtHome(t, p, batch, err); !errors.Is(err, errNewHome) {
			return err
		}
	}
}

// othersMayTake reports whether a publish that has failed here should be forwarded. A batch that a policy refuses is not: a limit that only
// moves publishers to the next node would apply no backpressure.
func othersMayTake(err error) bool {
	return err != nil && !queue.Refused(err) && !errors.Is(err, queue.ErrExiting)
}

// republish publishes dead letters and moved messages. Dead letters wait for this node, which records their origins.
func (n *Node) republish(a queue.Again) error {
	n.broker.RecordLetters(a)
	n.shareOrigins(a.Topic, a.Letters)
	if a.Letters == nil {
		t, err := n.broker.Topic(a.Topic)
		if err != nil {
			return err
		}
		for p := t.Policy(); !homeOf(p).IsZero(); p = t.Policy() {
			if err := n.republishAtHome(t, p, a); !errors.Is(err, errNewHome) {
				return err
			}
		}
	}
	err := n.broker.Republish(a)
	if a.Letters == nil && a.Channel == "" && errors.Is(err, queue.ErrNoQuorum) { // a forwarded publish goes to all channels
		return n.Forward(a.Topic, a.Messages, err)
	}
	return err
}

// receiveForwarded publishes a batch that another node could not take. It never forwards it again. A batch that needs replicas goes to such a
// journal whatever this node's policy says: that may be the sender's own, which the sender cannot publish to while this node leads it.
func (n *Node) receiveForwarded(encoded []byte) error {
	b, refusal := n.decodeAndCheck(encoded)
	if _, is := errors.AsType[lessSafe](refusal); refusal != nil && (!is || b.safety <= policy.Safety(policy.Synced)) {
		return refusal
	}
	now := time.Now().UnixNano()
	for i := range b.messages {
		b.messages[i].Timestamp = now // by the clock of its due time, so that a channel notices if that clock is set back
	}
	t, err := n.Topic(b.topic)
	if err != nil {
		return err
	}
	if refusal == nil {
		if b.channel != "" { // see sendChannels
			return n.copyChannel(t, b.channel)
		}
		return t.Put(b.messages)
	}
	if err = t.PutReplicated(b.messages, int(b.safety)); errors.Is(err, queue.ErrNoQuorum) {
		return refusal
	}
	return err
}

// receiveDrained stores a batch of a node that drains: messages of a channel in that channel alone, those of a topic in all of its
// channels, as if they were published.
func (n *Node) receiveDrained(encoded []byte) error {
	b, err := n.decodeAndCheck(encoded)
	if err != nil {
		return err
	}
	return n.acceptBatch(b)
}

// acceptBatch stores messages that keep their ids, and creates their queue if it is missing.
func (n *Node) acceptBatch(b transferBatch) error {
	defer n.broker.KeepIdle()()
	t, err := n.broker.Topic(b.topic)
	if err != nil {
		return err
	}
	if t.Away() && !b.history {
		return queue.ErrAway
	}
	accept := t.Accept
	if b.history {
		accept = durable.Of(t).AcceptHistory
	} else if b.channel != "" {
		c, err := t.Channel(b.channel)
		if err != nil {
			return err
		}
		accept = c.Accept
	}
	return accept(b.messages)
}

// decodeAndCheck reads a batch of another node, unless this node must not store it.
func (n *Node) decodeAndCheck(encoded []byte) (b transferBatch, err error) {
	if b, err = decodeBatch(encoded); err != nil {
		return b, err
	}
	return b, n.checkBatch(b)
}

// lessSafe refuses a batch that this node's policy would store less safely than its sender has promised. It is the last check.
type lessSafe struct{ error }

// checkBatch returns an error if this node must not store a batch.
func (n *Node) checkBatch(b transferBatch) error {
	if err := n.broker.Refusal(); err != nil {
		return err
	}
	for i := range b.messages {
		if limit := n.o.MaxMsgSize; limit > 0 && int64(len(b.messages[i].Body)) > limit {
			return fmt.Errorf("message too big %d > %d", len(b.messages[i].Body), limit)
		}
	}
	if n.wasJustDeleted(b.topic) {
		return ErrDeleted
	}
	n.broker.AwaitSync()
	if here := n.safetyOf(b.topic); here < b.safety {
		return lessSafe{fmt.Errorf("the messages need %v, and this node's policy for topic %s gives them %v", b.safety, b.topic, here)}
	}
	return nil
}

// safetyOf returns how safe new messages of a topic are on this node.
func (n *Node) safetyOf(topic string) policy.Safety {
	if t := n.broker.FindTopic(topic); t != nil { // a new policy may not have reached it yet
		return t.Safety()
	}
	return n.Policies().For(topic).Safety()
}
