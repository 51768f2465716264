package homes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// maxHandovers limits the handovers that one node runs at once.
const maxHandovers = 16

var errCalledOff = errors.New("the handover was called off")

// handover is one try to move a home that this node leads.
type handover struct {
	h     *Homes
	topic string

	// record is the record that announces this handover. Once the topic has another, the handover is
	// called off.
	record record

	// from is what the old home's journal has of the topic.
	from durable.Part

	copy *move.Copy
}

// handOver moves a home that this node leads to where it should be, after a change of policy or for a
// drain. It waits for a free slot, and does nothing if the home is well placed by then.
func (h *Homes) handOver(ctx context.Context, topic string) error {
	select {
	case h.handoverSlots <- struct{}{}: // limits how many handovers run at once
		defer func() { <-h.handoverSlots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	current, members := h.recordOf(topic), h.o.Peers.Members()
	limits := h.goalOf(h.policyOf(topic), current.at, members)
	if !limits.Homed() || !h.leads(current.at) || h.isWellPlaced(current.at, limits, members) {
		return nil
	}
	if err := h.checkLowering(ctx, topic, current.at, limits.Safety(), members); err != nil {
		return err
	}
	to, err := h.chooseNext(ctx, topic, current.at, limits, members)
	if err != nil || to == current.at {
		return err
	}
	if seeded.Sometimes(seeded.ReplaceHome, 1) {
		h.adopt(topic, current.replaced(to, 0))
		return nil
	}
	return h.move(ctx, topic, current, to)
}

// move hands a topic's home over: it gets the destination's consent, announces the handover, and copies the messages.
func (h *Homes) move(ctx context.Context, topic string, r record, to location) error {
	ho := &handover{h: h, topic: topic, record: r.towards(to)}
	target, err := h.askLeader(ctx, to, step{Do: doOffer, Topic: topic, Record: ho.record.String()})
	if err != nil {
		return err
	}
	ho.from, err = h.o.Journals.Part(r.at.journal(), topic)
	if err != nil {
		return err
	}
	if ho.from.InTransit() { // another move, such as a drain, has one of the topic's logs
		return durable.ErrMoving
	}
	ho.copy = h.o.Mover.NewCopy(move.Route{Topic: topic, Target: target, Logs: ho.from.Streams, Append: ho.append})
	defer ho.copy.Close(ctx)
	if err := ho.copy.Reserve(ctx, to.journal()); err != nil {
		return err
	}
	if home, err := h.announce(topic, r, to); err != nil || home != ho.from { // they differ if the journal was reopened
		return cmp.Or(err, errCalledOff)
	}
	return ho.run(ctx)
}

// AwaitHandover waits a while until no handover hides the topic's journals, and reports whether a publish should try
// again. It is for a topic that lost its key or dedupe in the middle of a handover, and now stores messages here.
func (h *Homes) AwaitHandover(t *queue.Topic) bool {
	if h.recordOf(t.Name()).at.isZero() {
		return false
	}
	for began := time.Now(); len(h.o.Journals.Hidden(t.Name())) > 0; time.Sleep(firstRetry) {
		if time.Since(began) > electionTimeout {
			return false
		}
	}
	t.Enforce()
	return true
}

// callOff ends a handover that has failed, or that an earlier leader has begun.
func (h *Homes) callOff(_ context.Context, topic string) error {
	_, err := h.announce(topic, h.recordOf(topic), location{}) // no destination means no handover
	return err
}

// announce starts a handover to a location, or cancels one if to is zero. It writes that to the home's journal first,
// which proves that this node still leads it, and then tells the mesh.
func (h *Homes) announce(topic string, r record, to location) (durable.Part, error) {
	s := h.stateOf(topic)
	s.noteMu.Lock()
	defer s.noteMu.Unlock()
	home, err := h.o.Journals.Part(r.at.journal(), topic)
	if err != nil {
		return home, err
	}
	if h.recordOf(topic) != r || !h.leads(r.at) || home.IsHidden() {
		return home, errCalledOff
	}
	if err := (note{active, r.towards(to)}).write(home); err != nil {
		return home, err
	}
	h.adopt(topic, r.towards(to))
	return home, nil
}

// run clears the new home, copies the backlog while the topic is in use, and stops the topic only for the rest.
func (ho *handover) run(ctx context.Context) error {
	h, began := ho.h, time.Now()
	if err := ho.clear(ctx); err != nil {
		return err
	}
	if err := ho.copy.Ahead(ctx); err != nil {
		return err
	}
	stopped := time.Now()
	if err := ho.complete(ctx); err != nil {
		return errors.Join(err, h.resolveHandover(ho.topic))
	}
	invariants.Sometimes("a home is handed over")
	h.o.Log.Info("home handed over", "topic", ho.topic, "to", h.describe(ho.record.to), "safety", ho.record.to.safety, "messages", ho.copy.Copied,
		"took", time.Since(began).Round(time.Millisecond), "stopped", time.Since(stopped).Round(time.Millisecond))
	return h.finish(ctx, ho.topic)
}

func (ho *handover) ask(ctx context.Context, s step) (reply, error) {
	s.Topic, s.Record = ho.topic, ho.record.String()
	return ho.h.ask(ctx, ho.copy.Target, s)
}

// clear removes the topic from the destination, so that a failed copy can be dropped as a whole. Any messages that the
// destination has of the topic must first come to the present home.
func (ho *handover) clear(ctx context.Context) error {
	found, err := ho.ask(ctx, step{Do: doHide})
	if err != nil {
		return err
	}
	if len(found.Streams) > 0 { // at the next try, checkOffer has them moved here
		return durable.ErrMoving
	}
	_, err = ho.ask(ctx, step{Do: doClear})
	return err
}

func (ho *handover) append(ctx context.Context, log journal.Name, page []message.Message) error {
	_, err := ho.ask(ctx, step{Do: doAppend, Stream: log.String(), Messages: page})
	return err
}

// complete stops serving the topic, copies the remaining messages, and commits the handover by writing the new home
// into the old journal. The original messages stay there, out of service.
func (ho *handover) complete(ctx context.Context) error {
	s := ho.h.stateOf(ho.topic)
	s.stopped.Store(true)
	defer s.stopped.Store(false)
	defer ho.h.o.Broker.KeepIdle()() // no topic is deleted for being idle meanwhile
	ho.from.Hide()
	if ho.from.InTransit() { // another move, such as a drain, has one of the topic's logs
		return durable.ErrMoving
	}
	outlines, err := ho.copy.Rest(ctx)
	if err != nil {
		return err
	}
	if _, err := ho.ask(ctx, step{Do: doComplete, Outlines: outlines, TickNote: ho.from.TickNote()}); err != nil {
		return err
	}
	s.noteMu.Lock()
	defer s.noteMu.Unlock()
	if ho.h.recordOf(ho.topic) != ho.record {
		return errCalledOff
	}
	return note{leaving, ho.record.arrived()}.write(ho.from)
}

// hasLeftovers reports whether a handover has left hidden messages here that this node must show or drop. The copy of a
// handover that is still under way is not among them.
func (h *Homes) hasLeftovers(topic string, r record) bool {
	for _, part := range h.o.Journals.Hidden(topic) {
		n := parseNote(part.Note())
		isDestination := n.role != leaving && n.role != active
		if copyUnderWay := isDestination && n.record == r; !copyUnderWay {
			return true
		}
	}
	return false
}

// finish cleans up after a handover. The old home drops its messages only once the new one confirms its takeover.
func (h *Homes) finish(ctx context.Context, topic string) error {
	if err := h.resolveHandover(topic); err != nil {
		return err
	}
	for _, part := range h.o.Journals.Hidden(topic) {
		n := parseNote(part.Note())
		if n.role != leaving {
			continue
		}
		if _, err := h.askLeader(ctx, n.at, step{Do: doOpen, Topic: topic, Record: n.record.String()}); err != nil {
			return err
		}
		if err := h.dropOriginal(topic, part, n); err != nil {
			return err
		}
	}
	return nil
}

// dropOriginal drops the old home's messages after a handover, unless its state has changed since n was read.
func (h *Homes) dropOriginal(topic string, part durable.Part, n note) error {
	s := h.stateOf(topic)
	s.noteMu.Lock()
	defer s.noteMu.Unlock()
	if parseNote(part.Note()) != n {
		return nil
	}
	return endHiding(part, n, n.record)
}

// resolveHandover ends the hiding of a topic's messages after a handover has completed or been cancelled, and either
// serves or drops them. If this node's journal records a completion that the mesh lacks, it gossips that first.
func (h *Homes) resolveHandover(topic string) error {
	s := h.stateOf(topic)
	s.noteMu.Lock()
	defer s.noteMu.Unlock()
	for _, part := range h.o.Journals.Hidden(topic) {
		n := parseNote(part.Note())
		if n.role == leaving && n.record.String() > h.recordOf(topic).String() { // a later record has a greater text
			if err := part.Sync(); err != nil { // the handover is committed only once its note is stored
				return err
			}
			h.adopt(topic, n.record)
		}
		r := h.recordOf(topic)
		copyingRest := n.role == active && s.stopped.Load() // complete hides the present home without changing its note
		ofCurrentHandover := n.role != active && r == n.record
		if copyingRest || ofCurrentHandover {
			continue
		}
		if err := endHiding(part, n, r); err != nil {
			return err
		}
	}
	return nil
}

// endHiding puts a journal's share of a topic back in service after a handover. It first drops the messages if the
// valid copy is in the other journal.
func endHiding(part durable.Part, n note, now record) error {
	if n.isObsolete(now) {
		if err := part.Clear(); err != nil {
			return err
		}
	}
	return part.Show(note{active, now}.String())
}

// askLeader sends a handover step to each node that may lead a journal, and returns the first that executes it.
func (h *Homes) askLeader(ctx context.Context, p location, s step) (peers.Member, error) {
	failed := fmt.Errorf("%s is not available", h.describe(p))
	nodes := h.nodesOf(p, h.o.Peers.Members()).Where(isUp)
	h.o.Peers.AnsweringFirst(nodes)
	for _, m := range nodes {
		a, err := h.ask(ctx, m, s)
		if err == nil {
			return m, nil
		}
		if !a.Elsewhere {
			failed = err
		}
	}
	return peers.Member{}, failed
}
