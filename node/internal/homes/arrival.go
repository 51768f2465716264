package homes

import (
	"context"
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// arrival is one step of a handover, at the leader of the new home. All that outlasts the step is in the journal.
type arrival struct {
	h *Homes
	step

	// record is step.Record, parsed.
	record record

	// part is what the new home's journal has of the topic.
	part durable.Part
}

// answerStep serves one step of a handover at the new home. A step that fails is answered with a refusal.
func (h *Homes) answerStep(ctx context.Context, s step) (reply, error) {
	// Due times are converted from the sender's clock to this node's.
	move.Shift(s.Messages, s.Outlines, s.Now, h.o.Broker.Clock().Now())
	if !h.o.Broker.SyncedBefore(ctx.Done()) { // waits until this node knows the mesh's channels and policies
		return reply{}, ctx.Err()
	}
	r := parseRecord(s.Record)
	here := r.to
	if s.Do == doOpen { // by this step, the record names the new home as the current one
		here = r.at
	}
	if !h.leads(here) || !names.ValidTopic(s.Topic) {
		return reply{Refusal: "it does not lead the new home", Elsewhere: true}, nil
	}
	var answer reply
	part, err := h.o.Journals.Part(here.journal(), s.Topic)
	if err == nil {
		answer, err = arrival{h, s, r, part}.do()
	}
	if err != nil {
		return reply{Refusal: err.Error()}, nil
	}
	answer.Now = h.o.Broker.Clock().Now()
	return answer, nil
}

// do executes one step of a handover at the new home. The step must belong to the topic's current handover, and fit the
// phase that is noted in the journal. Otherwise it is stale, and do returns errCalledOff.
func (a arrival) do() (reply, error) {
	if a.Do == doOffer {
		return reply{}, a.checkOffer()
	}
	if a.Do == doHide || a.Do == doOpen { // these steps bring a new record, which gossip may not have delivered yet
		a.h.adopt(a.Topic, a.record)
		if err := a.h.resolveHandover(a.Topic); err != nil {
			return reply{}, err
		}
	}
	if len(a.Outlines) > 0 {
		if err := a.h.o.Mover.OpenQueues(a.Topic, a.Outlines); err != nil {
			return reply{}, err
		}
	}
	s := a.h.stateOf(a.Topic)
	s.noteMu.Lock()
	defer s.noteMu.Unlock()
	switch current, n := a.h.recordOf(a.Topic), parseNote(a.part.Note()); {
	case a.Do == doOpen && current.lineage == a.record.lineage: // a later handover may have begun since, which is fine
		return reply{}, a.part.Sync()
	case current != a.record: // the step is of another handover
	case a.Do == doHide && !a.part.IsHidden():
		return a.hide()
	case a.Do == doClear && n == note{clearing, current}:
		note{arriving, current}.set(a.part)
		return reply{}, a.part.Clear()
	case a.Do == doAppend && n == note{arriving, current}:
		return reply{}, a.stream(a.Stream).Publish(a.Messages)
	case a.Do == doComplete && n == note{arriving, current}:
		return reply{}, a.complete()
	}
	return reply{}, errCalledOff
}

// stream returns the sequence of messages that a step of the handover names, in the new home's journal.
func (a arrival) stream(name string) *journal.Topic { return a.part.Stream(journal.ParseName(name)) }

// checkOffer returns why this node does not take the home. It also refuses one that it would pass on at once, because
// nodes with different policies would otherwise hand it back and forth forever.
func (a arrival) checkOffer() error {
	h, to := a.h, a.record.to
	if err := h.o.Broker.Refusal(); err != nil {
		return err
	}
	limits, members := h.policyOf(a.Topic).AtHome(to.home()), h.o.Peers.Members()
	settled := to
	if to.safety == h.o.Peers.SafetyOnAll(limits) { // a node of release 1.2 offers less than the default, so the home is raised here
		settled.safety = limits.Safety()
	}
	// A home that its policy pins elsewhere is taken all the same while that place is down.
	wouldPassOn := !h.mayStay(settled, limits) || (!h.isWellPlaced(settled, limits, members) && !h.isDown(h.pinned(limits, members), members))
	if wouldPassOn {
		return errors.New("it drains, or has another policy for the topic")
	}
	if !a.part.Eligible() {
		return fmt.Errorf("journal %s lacks members or disk space", to.journal())
	}
	// Messages from before the topic had a home must leave first, because a failed copy is dropped with all that is here.
	if !a.part.IsHidden() && len(a.part.Filled()) > 0 {
		home := a.record.at
		h.o.Mover.Evict(a.Topic, move.Eviction{
			Journal: to.journal(),
			To:      move.Location{Node: home.id, Journal: home.journal()},
			Needed:  func() bool { return h.recordOf(a.Topic).at == home }, // later it would empty the new home
		})
		return errors.New("its own messages of the topic move to the present home first")
	}
	return nil
}

// hide takes the topic out of service in the destination of a handover, and names its logs there that have messages.
func (a arrival) hide() (reply, error) {
	note{clearing, a.record}.set(a.part)
	a.part.Hide()
	a.part.ExemptFromLocalDelete() // a delete on this node must not drop the hidden messages

	if a.part.InTransit() { // a log that is being moved, as by a drain, must be neither copied nor cleared
		return reply{}, durable.ErrMoving
	}
	return reply{Streams: a.part.Filled()}, nil
}

// complete finishes the new home's copy: it adds all but the messages, such as each channel's position, and syncs.
func (a arrival) complete() error {
	for name, outline := range a.Outlines {
		if err := a.stream(name).Import(outline); err != nil {
			return err
		}
	}
	a.part.SetTickNote(a.TickNote)
	return a.part.Sync()
}
