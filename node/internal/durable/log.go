package durable

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Log is one sequence of a topic's messages with its cursors, for package move, which has the steps in order. The Log
// of a replicated journal fails once this node's leadership has ended.
type Log struct {
	*journal.Topic
	topic *Topic

	// host is the journal that stores the log.
	host *openJournal
}

// ErrMoving means that messages are hidden on their way to another journal.
var ErrMoving = fmt.Errorf("%w: its messages are moving to another journal; try again", queue.ErrBusy)

func isEmpty(t *journal.Topic) bool { return t.Idle() && t.Retained() == 0 }

// Logs returns the topic's logs in all journals, including those that are moving, but none that a handover has hidden.
// The oldest come first: logs that have moved here, in the order of their moves, and then the others by rising safety.
func (t *Topic) Logs() (all []Log) {
	for _, j := range t.js.opened() {
		for _, stored := range j.TopicsOf(t.name) {
			if !j.hides(t.name) {
				all = append(all, Log{stored, t, j})
			}
		}
	}
	const unmoved = "~" // sorts behind the id of any move
	slices.SortStableFunc(all, func(a, b Log) int {
		byMove := cmp.Compare(cmp.Or(a.Name().Move, unmoved), cmp.Or(b.Name().Move, unmoved))
		byKind := cmp.Compare(kindOf(b.Name()), kindOf(a.Name())) // logs of one channel, then archives, then shared logs
		return cmp.Or(byMove, cmp.Compare(a.host.safety, b.host.safety), byKind)
	})
	return all
}

// Leaving counts the messages that are withheld from consumers until another journal says whether it has their copies.
func (t *Topic) Leaving() int64 { return t.leaving.Load() }

// Sink returns the name and the safety of the journal that takes the topic's new messages here, if there is one.
func (t *Topic) Sink() (string, policy.Safety) {
	if j := t.state.Load().sinkJournal; j != nil {
		return j.name, j.safety
	}
	return "", 0
}

// Vacate begins to empty a replicated journal that this node leads: each topic's messages move to the journal that
// takes its publishes.
func (js *Journals) Vacate(id string) {
	if j := js.opened()[id]; j != nil {
		j.vacated.Store(true)
		for _, t := range js.usersOf(j) {
			js.OnMovePending(t.queue)
		}
	}
}

// JournalName returns the name of the log's journal.
func (l Log) JournalName() string { return l.host.name }

// Movable reports whether the log has messages, and is not already moving to or from another journal.
func (l Log) Movable() bool { return !l.Stage().Hidden() && !isEmpty(l.Topic) }

// Misplaced reports whether the log should move, because its journal is being vacated, or is less safe than the one that
// takes the topic's publishes. If no journal here takes them, the policy gives the safety. With job ids, all
// messages belong in the home, which alone can find them by their ids.
func (l Log) Misplaced() bool {
	state := l.topic.state.Load()
	switch sink := state.sinkJournal; {
	case state.hasJobIDs() && l.topic.js.isAway(state.policy, l.host):
		// A home with durability=disk also takes the older jobs, which the default has synced.
		return (l.host.safety <= state.policy.HomeSafety || !l.host.safety.Replicated()) && l.Movable()
	case !state.durable() || sink == l.host:
		return false
	case l.host.name == state.policy.Home.ID: // only a handover keeps the order, and the sink lags behind a new leadership
		return false
	case sink == nil:
		return l.host.safety < state.policy.Safety() && l.Movable()
	case l.host.safety == sink.safety && l.host.vacated.Load():
		// With max-depth, wait until consumers have finished the log's backlog. After the move it would count against
		// this node's limit, and drop-oldest might drop it.
		return l.Movable() && (state.policy.MaxDepth == 0 || l.Idle())
	default:
		return l.host.safety < sink.safety && l.Movable()
	}
}

// MovePending reports whether the mover has work with the log: to move it away, or to remove it when empty if it moved
// here.
func (l Log) MovePending() bool {
	return l.Name().Move != "" || l.Stage() == journal.Leaving || l.Misplaced()
}

// Expect creates an empty, hidden log that will receive the messages of a move.
func (t *Topic) Expect(journalName string, name journal.Name) error {
	t.opening.Lock()
	defer t.opening.Unlock()
	if t.removed {
		return queue.ErrExiting
	}
	j, err := t.js.use(journalName, t)
	if err == nil && j.Find(name) == nil {
		j.Topic(name).SetStage(journal.Arriving, "")
	}
	return err
}

// dropArriving removes the incomplete copies of moves that a restart or a failover has interrupted.
func dropArriving(j *journal.Journal) {
	for _, stored := range j.Topics() {
		if stored.Stage() == journal.Arriving {
			_ = stored.Remove() // a journal that cannot write records this later
		}
	}
}

// Hide takes the log out of use for the last step of a move, and records where it goes. Consumers keep their messages.
func (l Log) Hide(destination string) error {
	t := l.topic
	t.queue.AwaitPublishers() // those that began under the last policy still write here
	t.opening.Lock()
	defer t.opening.Unlock()
	if !slices.Contains(t.Logs(), l) {
		return ErrMoving
	}
	t.js.moves.Add(1)
	l.SetStage(journal.Leaving, destination)
	t.countLeaving()
	l.detach()
	l.Seal(true)
	return nil
}

// countLeaving updates the counts that Leaving and Moving return. t.opening is held.
func (t *Topic) countLeaving() {
	var n int64
	var moving []queue.MovingCounts
	for _, l := range t.Logs() {
		if l.Stage() == journal.Leaving {
			n += l.Export().Remaining()
			moving = appendUnfinished(moving, l.Topic)
		}
	}
	for _, part := range t.js.Hidden(t.name) {
		if markIn(part.host.Journal, t.name) != Copy { // whose original still counts
			moving = appendUnfinished(moving, part.Streams()...)
		}
	}
	t.leaving.Store(n)
	if moving == nil {
		t.moving.Store(nil)
	} else {
		t.moving.Store(new(moving))
	}
}

// appendUnfinished appends the counts of those queues that have unfinished messages in some logs.
func appendUnfinished(all []queue.MovingCounts, logs ...*journal.Topic) []queue.MovingCounts {
	for _, log := range logs {
		queues := log.UnfinishedByChannel()
		queues[""] = journal.Counts{Waiting: log.Waiting()}
		for channel, n := range queues {
			if n.Waiting+n.Deferred > 0 {
				all = append(all, queue.MovingCounts{Channel: channel, Waiting: n.Waiting, Deferred: n.Deferred, Replicated: log.Replicated()})
			}
		}
	}
	return all
}

// Moving implements queue.Durable.
func (t *Topic) Moving() []queue.MovingCounts {
	if moving := t.moving.Load(); moving != nil {
		return *moving
	}
	return nil
}

// detach disconnects the log from the topic and its channels. Topic.opening is held.
func (l Log) detach() { l.topic.leave(func(s *stream) bool { return s.stored == l.Topic }) }

// Show puts a log into use at the end of a move, after applying the deletes that it has missed. That is durable after
// Journal.Sync.
func (l Log) Show(stage journal.Stage) error {
	js := l.topic.js
	defer js.broker.KeepIdle()() // the topic must not be deleted as idle meanwhile
	if err := js.removeDeleted(l.Topic); err != nil {
		return err
	}
	if l.host.Find(l.Name()) != l.Topic { // the log was deleted, and Ensure would create its topic again
		return queue.ErrTopicNotFound
	}
	if err := js.broker.Ensure(queue.Names{Topic: l.topic.name, Channels: l.Channels()}); err != nil {
		return err
	}
	l.Seal(false)
	l.SetStage(stage, "")
	js.moves.Add(1)
	l.topic.queue.Enforce()
	return nil
}

// NoteDeparture counts a log that has moved to another node, so that OnAll notices that it may have missed messages.
func (l Log) NoteDeparture() { l.topic.departed.Add(1) }

// OnAll runs an operation that must reach all messages of the topic, such as an empty. It returns ErrMoving if a log is
// hidden, or has left for another node meanwhile, because the operation may have missed it on both nodes.
func (t *Topic) OnAll(call func() error) error {
	before := t.departed.Load()
	err := call()
	if t.CheckShown() != nil || t.departed.Load() != before {
		return ErrMoving
	}
	return err
}

// Drop durably removes a log that a move has taken out of use: an original that was copied, or an incomplete copy.
func (l Log) Drop() error {
	defer l.topic.queue.Enforce()
	if l.Stage() == journal.Leaving {
		l.topic.js.moves.Add(1) // tells a running backup that messages have moved; it never reads an incomplete copy
	}
	// Without the lock, Open might make a new log of that name.
	l.topic.opening.Lock()
	defer l.topic.opening.Unlock()
	return cmp.Or(l.Remove(), l.host.Sync())
}

// DropIfEmpty removes a log that gets no further messages, once it has none.
func (l Log) DropIfEmpty() {
	l.topic.opening.Lock()
	defer l.topic.opening.Unlock()
	if isEmpty(l.Topic) && !l.host.hides(l.topic.name) {
		l.detach()
		_ = l.Remove() // a journal that cannot write records this later
	}
}

// Confirm ends a move on its target, once the source has dropped the original. A log that is moving again keeps its
// stage.
func (l Log) Confirm() {
	l.topic.opening.Lock()
	defer l.topic.opening.Unlock()
	if l.Stage() == journal.Arrived {
		l.SetStage(journal.AtRest, "")
	}
}

// FindLog returns a log of a journal that this node leads.
func (js *Journals) FindLog(journalName string, name journal.Name) (_ Log, found bool, _ error) {
	j, err := js.get(journalName)
	if err != nil {
		return Log{}, false, err
	}
	stored, t := j.Find(name), js.broker.FindTopic(name.Topic)
	switch {
	case stored == nil:
		return Log{}, false, nil
	case t == nil || j.hides(name.Topic):
		return Log{}, false, ErrMoving
	}
	return Log{stored, Of(t), j}, true, nil
}
