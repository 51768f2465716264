package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"net"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Streams connects this node to others, which know and trust each other.
type Streams interface {
	DialStream(ctx context.Context, owner, purpose string) (net.Conn, error)
	StreamListener(purpose string) net.Listener
}

// On a stream, a batch follows its length. The answer is the length of an error and its text, or a length of 0.
const (
	transferPurpose  = "hand-over"
	transferTimeout  = 30 * time.Second // for one batch to be stored
	maxTransfer      = 256 << 20        // of a batch, in addition to its largest message: enough for the largest publish of a durable topic
	maxTransferError = 1 << 10
)

var errNoTarget = errors.New("no node available to receive messages")

// transferAll moves the messages of all topics. Topics and channels go one after another, so that each keeps its order.
// If inFlight is set, it also moves the messages that consumers have not answered.
func (d *Drainer) transferAll(ctx context.Context, to *sender, inFlight bool) error {
	var failed error
	for _, t := range d.node.broker.Topics() {
		if names.Ephemeral(t.Name()) {
			continue
		}
		if err := d.transferHistory(ctx, to, t); err != nil {
			failed = fmt.Errorf("transfer topic %s: %w", t.Name(), err)
		}
		_, err := t.Transfer(d.send(ctx, to, transferBatch{topic: t.Name()}))
		for _, ch := range t.Channels() {
			if err == nil && !names.Ephemeral(ch.Name()) {
				_, err = ch.Transfer(d.send(ctx, to, transferBatch{topic: t.Name(), channel: ch.Name()}), inFlight)
			}
		}
		if err != nil && !errors.Is(err, queue.ErrExiting) { // it was deleted meanwhile
			failed = fmt.Errorf("transfer topic %s: %w", t.Name(), err)
		}
	}
	return failed
}

// transferHistory moves the retained messages of a topic, if any node can take them. Otherwise they stay, and the status says so.
func (d *Drainer) transferHistory(ctx context.Context, to *sender, t *queue.Topic) error {
	err := durable.Of(t).TransferHistory(d.send(ctx, to, transferBatch{topic: t.Name(), history: true}))
	if errors.Is(err, errNoTarget) {
		return nil
	}
	return err
}

// send returns a function that sends messages, in batches like kind, to the first target that stores them.
func (d *Drainer) send(ctx context.Context, to *sender, kind transferBatch) func([]message.Message) error {
	var targets []target
	return func(batch []message.Message) error {
		if targets == nil && to.streams != nil {
			targets = to.answeringFirst(d.node.targets(kind))
		}
		kind.messages = batch
		failed := cmp.Or(ctx.Err(), errNoTarget)
		for len(targets) > 0 && ctx.Err() == nil {
			one, cancel := context.WithTimeout(ctx, transferTimeout)
			err := d.node.sendOrigins(one, targets[0].owner, batch)
			if err == nil {
				err = to.send(one, targets[0].owner, targets[0].encode(kind))
			}
			cancel()
			if err == nil {
				d.countMoved(kind, targets[0].name)
				return nil
			}
			failed = fmt.Errorf("%s: %w", targets[0].name, err)
			targets = targets[1:]
		}
		return failed
	}
}

func (d *Drainer) countMoved(b transferBatch, to string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := int64(len(b.messages)); b.history {
		d.status.HistoryMoved += n
	} else {
		d.status.Moved += n
		d.status.MovedTo[to] += n
	}
}

// target is a node that may receive messages.
type target struct {
	owner, name string
	hasTopic    bool
	order       uint64        // random, but the same for one channel
	safety      policy.Safety // that it is told to give them; 0 for a release that cannot be told
}

func (to target) encode(b transferBatch) []byte {
	b.safety = to.safety
	return b.encode()
}

// targets returns the nodes that are up, are not draining, and can store a batch as safely as this node would. Those that have the topic
// come first, because consumers are already connected to them.
func (n *Node) targets(b transferBatch) (all []target) {
	has := map[string]bool{}
	if t := n.registry.View().Topic(b.topic); t != nil {
		for _, p := range t.Producers() {
			has[p.RemoteAddress] = true
		}
	}
	rules, canBeTold, safety := n.Policies(), n.nodesWith(peers.ReadsBatch2), policy.Safety(0)
	if !names.Ephemeral(b.topic) {
		safety = rules.For(b.topic).Safety()
	}
	mustBeTold := b.history || safety > 0 && safety > rules.SharedSafety(b.topic)
	for _, doc := range n.registry.Documents() {
		if !doc.Alive || doc.Node.Draining || doc.Owner == n.registry.ID() || mustBeTold && !canBeTold[doc.Owner] {
			continue
		}
		h := fnv.New64a()
		_, _ = h.Write([]byte(doc.Owner + b.topic + ":" + b.channel))
		to := target{owner: doc.Owner, name: doc.Node.Name, hasTopic: has[doc.Node.Producer().RemoteAddress], order: h.Sum64()}
		if canBeTold[doc.Owner] {
			to.safety = safety
		}
		all = append(all, to)
	}
	slices.SortFunc(all, func(a, b target) int {
		if a.hasTopic != b.hasTopic {
			if a.hasTopic {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.order, b.order)
	})
	return all
}
