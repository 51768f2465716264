package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

var errNoCopy = errors.New("the copy was dropped meanwhile")

// answerStep executes a step on the target of a move, and records when it has last heard of that move.
func (m *Mover) answerStep(ctx context.Context, s step) (reply, error) {
	Shift(s.Messages, s.Outlines, s.Now, m.o.Broker.Clock().Now()) // converts due times to this node's clock
	if !m.o.Broker.SyncedBefore(ctx.Done()) || ctx.Err() != nil {  // waits until this node knows the mesh's policies
		return reply{}, ctx.Err()
	}
	name := journal.ParseName(s.Log)
	if !names.ValidTopic(name.Topic) || name.Move == "" {
		return reply{Refusal: "invalid name of a log"}, nil
	}
	if err := m.admit(s, name.Topic); err != nil {
		return reply{Refusal: err.Error()}, nil
	}
	topic := m.stateOf(name.Topic)
	topic.targetMu.Lock()
	defer topic.targetMu.Unlock()
	r, err := m.executeStep(s, name)
	if err != nil {
		return reply{Refusal: err.Error()}, nil
	}
	topic.lastStep[name.Move] = time.Now()
	return r, nil
}

// admit returns an error if this node must refuse a step, and otherwise creates the queues that it needs.
func (m *Mover) admit(s step, topic string) error {
	if s.Do == doResolve || s.Do == doForget {
		return nil
	}
	// Each step is checked, because this node may have begun to drain.
	if s.targetChoosesJournal() {
		if err := m.o.Admit(topic, s.Safety, s.Messages); err != nil {
			return err
		}
	}
	return m.OpenQueues(topic, s.Outlines)
}

func (s step) targetChoosesJournal() bool { return s.Safety > 0 }

// OpenQueues creates the topic and the channels of logs that are arriving, as copies that a delete on its way
// removes too. It leaves those beyond the node's limits to the logs, which create them when they are shown.
func (m *Mover) OpenQueues(topic string, outlines map[string]journal.Outline) error {
	_, err := m.o.Open(topic, channelsOf(outlines)...)
	if len(outlines) > 0 && errors.Is(err, queue.ErrTooMany) {
		return nil
	}
	return err
}

func channelsOf(outlines map[string]journal.Outline) (channels []string) {
	for _, o := range outlines {
		for _, cursor := range o.Cursors {
			channels = append(channels, cursor.Channel)
		}
	}
	return channels
}

// executeStep executes one step of a move on its target. The source offers a log, appends its messages, completes the
// copy, and says that the move may be forgotten. After an error it sends doResolve, which confirms a complete copy and
// drops any other.
func (m *Mover) executeStep(s step, name journal.Name) (reply, error) {
	if s.Do == doOffer {
		return m.acceptOffer(s, name)
	}
	log, found, err := m.o.Journals.FindLog(s.Journal, name)
	if err != nil || (!found && s.Do == doResolve) {
		return reply{}, err
	}
	if !found {
		return reply{}, errNoCopy
	}
	switch arriving := log.Stage() == journal.Arriving; {
	case s.Do == doAppend && arriving:
		return reply{}, log.Publish(s.Messages)
	case s.Do == doComplete && arriving && len(s.Outlines) == 1:
		t := m.o.Broker.FindTopic(name.Topic)
		if t != nil && (s.targetChoosesJournal() || isHome(t)) { // the log comes from a drain, or is evicted before a handover
			return reply{}, t.MakeRoom(func() error { return complete(log, s.Outlines) })
		}
		return reply{}, complete(log, s.Outlines)
	case s.Do == doResolve && arriving:
		_ = log.Drop() // if this fails, a restart or the next leader drops it
		return reply{}, nil
	case s.Do == doResolve:
		return reply{Arrived: true}, log.Journal().Sync()
	case s.Do == doForget:
		log.Confirm()
		return reply{}, nil
	}
	return reply{}, errNoCopy
}

// isHome reports whether the topic has a home, and this node leads it.
func isHome(t *queue.Topic) bool {
	p := t.Policy()
	return p != nil && p.Homed() && !t.Away()
}

// acceptOffer begins a move on its target. It chooses a journal that is safe enough, unless the source has named one,
// and creates an empty log there that channels do not see yet.
func (m *Mover) acceptOffer(s step, name journal.Name) (reply, error) {
	t := m.o.Broker.FindTopic(name.Topic)
	if t == nil {
		return reply{}, queue.ErrTopicNotFound
	}
	if s.Journal == "" {
		var safety policy.Safety
		s.Journal, safety = durable.Of(t).Sink()
		switch p := t.Policy(); {
		case t.Away():
			return reply{}, queue.ErrAway
		case p == nil || safety < s.Safety:
			return reply{}, fmt.Errorf("it has no journal with %v for the topic yet", s.Safety)
		case s.Retains && !p.Retains():
			return reply{}, durable.ErrNotRetained
		}
	}
	defer m.schedule(name.Topic)
	return reply{Journal: s.Journal}, durable.Of(t).Expect(s.Journal, name)
}

// complete is the commit point of a move on its target: it gives the copy its cursors, puts it into use, and syncs
// that.
func complete(log durable.Log, outlines map[string]journal.Outline) error {
	for _, o := range outlines {
		if err := log.Import(o); err != nil {
			return err
		}
	}
	if err := log.Show(journal.Arrived); err != nil {
		return err
	}
	return log.Journal().Sync()
}

const (
	// abandonedAfter is how long an incomplete copy waits for its next step before it is dropped.
	abandonedAfter = stepTimeout + 10*time.Second

	// forgottenAfter is how long an empty copy stays for a source that may still ask about it. A node
	// that is down is remembered as long.
	forgottenAfter = 72 * time.Hour

	// keptAfterStart is the least time that a start leaves such a copy, because the whole mesh may
	// have been off.
	keptAfterStart = 12 * time.Hour
)

// sweep drops the copies that their sources have abandoned, and the moved logs that are empty. An Arrived log stays
// until forgottenAfter has passed, because its source may still ask whether it has arrived.
func (m *Mover) sweep(t *queue.Topic) {
	s := m.stateOf(t.Name())
	s.targetMu.Lock()
	defer s.targetMu.Unlock()
	maps.DeleteFunc(s.lastStep, func(_ string, at time.Time) bool { return time.Since(at) > abandonedAfter })
	oldestRememberedID := idAt(t.Clock().Now() - int64(forgottenAfter)) // the ids of moves sort by time
	isForgotten := func(id string) bool { return id < oldestRememberedID && time.Since(m.started) > keptAfterStart }
	for _, log := range durable.Of(t).Logs() {
		switch id, stage := log.Name().Move, log.Stage(); {
		case id == "": // no move has brought this log
		case stage == journal.Arriving && s.lastStep[id].IsZero():
			_ = log.Drop() // a journal that cannot write records this later
		case stage == journal.AtRest, stage == journal.Arrived && isForgotten(id):
			log.DropIfEmpty()
		}
	}
}
