package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A rescue sends the messages that a stop could not save, as batches of a drain. Nobody has asked for it,
// and its node is expected back, so it must cost the other nodes nothing:
//
//	it must not                 therefore
//	take the room for a stop    it asks for a node's disk before each batch, and diskspace.RemoteRoom decides
//	make drop-oldest drop       a drain's batches raise that limit (queue.Topic.MakeRoom)
//	spread a channel            it passes over a node that has the topic without the channel

// rollCallTimeout is all that a rescue adds to a stop if no other node answers.
const rollCallTimeout = 800 * time.Millisecond

var (
	errNoRoomToSpare = errors.New("its disk has no room to spare")
	errWouldSpread   = errors.New("it has the topic without the channel")
)

// AskDisk fetches the present state of the disk of the node with an id.
type AskDisk func(ctx context.Context, node string) (diskspace.Report, error)

// rescue is the state of a running Sender.Rescue.
type rescue struct {
	*Sender
	askDisk AskDisk
	room    *diskspace.RemoteRoom

	// mu guards the fields below.
	mu sync.Mutex

	// answering is set for the id of each node that has answered the roll call, and everything since.
	answering map[string]bool

	// movedTo counts the messages that each node has stored, by its name.
	movedTo map[string]int
}

// Rescue moves unsaved messages to other nodes until ctx is done, and returns how many each has taken, by
// its name. The error is one of the reasons for which some are left.
func (s *Sender) Rescue(ctx context.Context, unsaved *queue.Rescue, askDisk AskDisk) (map[string]int, error) {
	hasDurableTopics := slices.ContainsFunc(s.o.Registry.Lookups.View().Topics(), func(topic string) bool { return s.safetyOf(topic) > 0 })
	r := &rescue{
		Sender: s, askDisk: askDisk, room: diskspace.NewRemoteRoom(hasDurableTopics),
		answering: map[string]bool{}, movedTo: map[string]int{},
	}
	if err := r.callRoll(ctx); err != nil {
		return nil, err
	}
	err := unsaved.Move(ctx, func(topic, channel string) func([]message.Message) error {
		return r.mover(ctx, Batch{Topic: topic, Channel: channel, Safety: s.safetyOf(topic), Drained: true})
	})
	return r.movedTo, err
}

// callRoll measures the disks of the nodes that may take messages, and of the others on their hosts. It
// fails unless one of the former answers.
func (r *rescue) callRoll(ctx context.Context) error {
	targets := r.targets(Batch{})
	asked := r.o.Peers.Others().Where(func(m peers.Member) bool {
		return slices.ContainsFunc(targets, func(target peers.Member) bool { return target.Hostname == m.Hostname })
	})
	_, errs := peers.Each(ctx, rollCallTimeout, asked, func(ctx context.Context, m peers.Member) (struct{}, error) {
		return struct{}{}, r.measure(ctx, m.ID)
	})
	failed := ErrNoTarget
	for i, m := range asked {
		if r.answering[m.ID] = errs[i] == nil; errs[i] != nil {
			failed = fmt.Errorf("%s: %w", m.Name, errs[i])
		}
	}
	if !slices.ContainsFunc(targets, r.isAnswering) {
		return failed
	}
	return nil
}

func (r *rescue) measure(ctx context.Context, node string) error {
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	if err := r.room.Measure(node, func() (diskspace.Report, error) { return r.askDisk(ctx, node) }); err != nil {
		return fmt.Errorf("ask for its free space: %w", err)
	}
	return nil
}

// mover returns a function that stores messages of the queue that b names on another node.
func (r *rescue) mover(ctx context.Context, b Batch) func([]message.Message) error {
	isDeleted := r.watchDelete(b)
	return func(messages []message.Message) error {
		b.Messages = messages
		sh := &shipment{
			Batch: b, letters: r.Origins.known(message.IDs(messages)), kind: Moved,
			timeout: publishTimeout, repeatable: true, calledOff: isDeleted,
		}
		return r.Pacer.Send(ctx, messages, func() error { return r.sendToAny(ctx, sh) })
	}
}

// sendToAny offers a shipment to the nodes in turn, and returns the error of the first if none stores it.
func (r *rescue) sendToAny(ctx context.Context, sh *shipment) (failed error) {
	for _, to := range r.targets(sh.Batch) {
		if ctx.Err() != nil || !r.isAnswering(to) {
			continue
		}
		err := r.sendTo(ctx, sh, to)
		if err == nil {
			invariants.Sometimes("a stop moves messages that its disk refuses")
			r.count(to, len(sh.Messages))
			return nil
		}
		failed = cmp.Or(failed, fmt.Errorf("%s: %w", to.Name, err))
	}
	return cmp.Or(context.Cause(ctx), failed, ErrNoTarget)
}

// sendTo stores a shipment on one node, unless that would harm the node.
func (r *rescue) sendTo(ctx context.Context, sh *shipment, to peers.Member) error {
	if r.o.Registry.Lacks(to.ID, sh.Topic, r.neededChannels(sh.Batch)) != nil && !r.isNewHolder(sh.Topic, to.ID) {
		return errWouldSpread
	}
	if err := r.measure(ctx, to.ID); err != nil {
		r.passOver(to)
		return err
	}
	bytes := int64(sizeOf(sh.Messages) * r.copiesOf(sh.Batch))
	alsoStopping := r.o.Peers.Others().Where(func(m peers.Member) bool { return m.Stopping })
	if !r.room.Begin(to.ID, bytes, 1+len(alsoStopping)) {
		return errNoRoomToSpare
	}
	defer r.room.End(to.ID, bytes)
	began := time.Now()
	err := r.offer(ctx, sh, to).Err
	if err != nil && time.Since(began) >= sh.timeout {
		r.passOver(to)
	}
	return err
}

// copiesOf returns into how many queues another node may put a batch.
func (r *rescue) copiesOf(b Batch) int {
	if t := r.o.Registry.Lookups.View().Topic(b.Topic); t != nil && b.Channel == "" {
		return max(len(t.Channels()), 1)
	}
	return 1
}

func (r *rescue) isAnswering(m peers.Member) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.answering[m.ID]
}

// passOver gives up on a node, so that it costs all queues together one timeout.
func (r *rescue) passOver(m peers.Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.answering[m.ID] = false
}

func (r *rescue) count(to peers.Member, messages int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.movedTo[to.Name] += messages
}
