package transfer

import (
	"context"

	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// batchGroup holds the batches that a queue.PutGroup has for the homes on one other node. They share a goroutine, a timeout
// and a write to the connection. Each still has its own frame and its own outcome.
type batchGroup struct {
	sender    *Sender
	puts      *queue.PutGroup
	to        Target
	shipments []*shipment

	// done holds, at the index of each shipment, the function that takes its result.
	done []func(Result)
}

// StartAtHome is like PublishAtHome for a batch of a group, in a topic that is away and has neither dedupe nor replace.
// It does not block, and the group's Wait passes the result to done. It reports false, and has sent nothing, unless it
// knows the home's leader and that has all channels and deletes.
func (s *Sender) StartAtHome(g *queue.PutGroup, t *queue.Topic, p *policy.Limits, batch []message.Message,
	startOver func() error, done func(error)) bool {
	leader, known := s.leaders.Load(p.Home)
	if !known {
		return false
	}
	to := leader.(Target)
	if len(s.lackedChannels(to.ID, t.Name())) > 0 || s.o.MayLackDelete(to.ID, t.Name(), nil) {
		return false
	}
	sh := shipmentForHome(t, p, batch)
	bg := g.Join(leader, func() queue.Write { return &batchGroup{sender: s, puts: g, to: to} }).(*batchGroup)
	bg.shipments = append(bg.shipments, sh)
	bg.done = append(bg.done, func(r Result) {
		if sh.endsSearch(r) {
			done(sh.publisherError(finalError(r)))
			return
		}
		s.leaders.CompareAndDelete(p.Home, leader) // nothing was stored there
		done(s.PublishAtHome(fence.Epoch{}, t, p, batch, queue.ErrAway, startOver))
	})
	return true
}

// Wait sends the batches and ends those that are stored. Any other gets a goroutine of the group, since it may have to look for its home.
func (bg *batchGroup) Wait() error {
	ctx, stop := bg.sender.limitOffer(context.Background(), bg.shipments[0], bg.to.ID)
	results := bg.sender.sendTogether(ctx, bg.to.ID, bg.shipments...)
	stop()
	for i, r := range results {
		r.Node = bg.to
		if r.Outcome == Stored {
			bg.done[i](r)
		} else {
			bg.puts.Go(func() { bg.done[i](r) })
		}
	}
	return nil
}
