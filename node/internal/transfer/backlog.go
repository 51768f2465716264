package transfer

import (
	"context"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A backlog is messages that this node has acknowledged, and passes on: those of a drain, or the buffer
// and the dead letters of a sidecar. Its batches wait for their turn in a Pacer, and Stalls limits their time.

// Mover returns a function that moves the messages of the queue that b names to other nodes, for a drain. It stays with one node while
// that takes them, which keeps their order. It passes over the nodes that have stalled after since.
func (s *Sender) Mover(ctx context.Context, b Batch, since time.Time) func([]message.Message) Result {
	var targets peers.Members
	isDeleted := s.watchDelete(b)
	return func(messages []message.Message) Result {
		// The targets are chosen at the first batch, because most queues are empty.
		if targets == nil {
			b.Safety = s.safetyOf(b.Topic)
			b.Drained = !b.History
			targets = s.Stalls.putLast(s.targets(b))
		}
		b.Messages = messages
		sh := &shipment{Batch: b, letters: s.Origins.known(message.IDs(messages)), kind: Moved, repeatable: true}
		sh.calledOff, sh.backlogSince = isDeleted, since
		r := s.inTurn(ctx, sh, func() Result { return s.send(ctx, sh, slices.Values(targets)) })
		if r.Outcome == Stored {
			targets = targets[r.Tried-1:]
		}
		return r
	}
}

// Republish stores dead letters or moved messages in the replicated journal of another node. reason is the error with
// which storing them here has failed.
func (s *Sender) Republish(a queue.Again, reason error) error {
	s.o.Broker.Number(a.Messages)
	b := Batch{Topic: a.Topic, Channel: a.Channel, Messages: a.Messages, Safety: s.safetyOf(a.Topic)}
	if !b.Safety.Replicated() { // the policy has just changed
		return reason
	}
	var r Result
	sh := &shipment{Batch: b, letters: a.Letters, kind: Moved, timeout: targetTimeout, repeatable: true}
	if s.isSidecarBacklog(sh) {
		r = s.sendBacklog(sh, s.sendByUplink)
	} else {
		r = s.forwardOnce(sh)
	}
	if r.Outcome != Stored {
		return s.giveUp(a.Topic, reason, r)
	}
	return nil
}

// HandOverLetters stores a sidecar's unreplicated dead letters on a permanent node, and reports whether it could. No
// consumer would fetch them, so they would keep the sidecar from ever being empty.
func (s *Sender) HandOverLetters(a queue.Again) bool {
	b := Batch{Topic: a.Topic, Messages: a.Messages, Safety: s.safetyOf(a.Topic)}
	if a.Letters == nil || b.Safety.Replicated() { // those go by Republish
		return false
	}
	return s.forwardOnce(&shipment{Batch: b, letters: a.Letters, kind: Moved, timeout: targetTimeout, repeatable: true}).Outcome == Stored
}

// SendsBacklog reports whether older messages of a topic wait to go to another node, from memory or from a
// journal, so that one which is forwarded now would overtake them.
func (s *Sender) SendsBacklog(t *queue.Topic) bool {
	return t.SendsBacklog() || (s.o.SendsLogs != nil && s.o.SendsLogs(t))
}

// isSidecarBacklog reports whether a shipment is for sendBacklog. A stop has no time for that.
func (s *Sender) isSidecarBacklog(sh *shipment) bool {
	return s.o.Sidecar && sh.kind == Moved && !s.o.Broker.Stopping()
}

// sendBacklog passes a sidecar's shipment to send when it is its turn. A stop and a delete of the queue
// both wait for that, so they leave it at most targetTimeout.
func (s *Sender) sendBacklog(sh *shipment, send func(context.Context, *shipment) Result) Result {
	isDeleted := s.watchDelete(sh.Batch)
	isOver := func() bool { return s.o.Broker.Stopping() || isDeleted() }
	sh.calledOff, sh.backlogSince = isOver, time.Now()
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	go func() {
		for sleep.For(ctx, targetTimeout) {
			if isOver() {
				cancel(queue.ErrExiting)
			}
		}
	}()
	return s.inTurn(ctx, sh, func() Result { return send(ctx, sh) })
}

// inTurn calls send when the Pacer of a shipment lets it go.
func (s *Sender) inTurn(ctx context.Context, sh *shipment, send func() Result) Result {
	r := Result{Outcome: TryAnother} // if its turn never comes
	r.Err = s.pacerOf(sh.home).Send(ctx, sh.Messages, func() error {
		r = send()
		return r.Err
	})
	return r
}

// pacerOf returns the Pacer for the backlogs of a home, which may be zero. Each home has its own: no
// node can stand in for one that hangs, so its batches would hold up the others again and again.
func (s *Sender) pacerOf(home policy.Home) *Pacer {
	if home.IsZero() {
		return &s.Pacer
	}
	p, _ := s.pacers.LoadOrStore(home, new(Pacer))
	return p.(*Pacer)
}

// watchDelete returns a function that reports whether the queue that b names now has been deleted since.
func (s *Sender) watchDelete(b Batch) func() bool {
	t := s.o.Broker.FindTopic(b.Topic)
	if t == nil {
		return func() bool { return true }
	}
	c := t.FindChannel(b.Channel) // nil for the topic itself
	return func() bool { return s.o.Broker.FindTopic(b.Topic) != t || (c != nil && t.FindChannel(b.Channel) != c) }
}
