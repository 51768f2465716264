package durable

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A replicated journal is stored on several nodes, of which one leads it and delivers its messages. When this node begins to lead one,
// each topic in it gets another stream, and each channel another cursor, while consumers stay connected and take messages of other
// journals. When the leadership ends, the journal's messages are removed from memory: the next leader delivers them.

// AddJournal gives the broker a replicated journal that this node leads from now on, whole or not at all. own is false
// if the journal belongs to another node. Topics and channels that were deleted while it had no leader are removed from
// it. Others that only the journal has are created, whatever the node's limits are. The journal takes publishes once
// PublishTo names it.
func (js *Journals) AddJournal(id string, j *journal.Journal, replicas int, own bool) (err error) {
	// Wait for the deletes and policies that this node has missed.
	js.broker.AwaitSync()
	defer js.broker.KeepIdle()() // no topic may be deleted as idle while its messages arrive
	if err := js.removeAllDeleted(j); err != nil {
		return err
	}
	js.readNotesOf(j) // the journal records where its topics have their homes, and gossip may lag behind that
	added := js.add(id, j, policy.Safety(replicas), own)
	defer func() {
		if err != nil {
			js.RemoveJournal(id)
		}
	}()
	for _, n := range js.livingNamesIn(j) {
		if err := js.broker.Ensure(n); err != nil {
			return err
		}
	}
	js.broker.Enforce()
	js.keepBacklogsOfHomes(added)
	sleep.Signal(js.added)
	// Further deletes may have come before the topics were connected to the journal.
	return js.removeAllDeleted(j)
}

// PublishTo sets the replicated journal that takes publishes for each number of replicas. eligible lists all journals that
// can take publishes as the home of a topic. The caller must not change the arguments afterwards.
func (js *Journals) PublishTo(journals map[int]string, eligible ...string) {
	js.change(func(s *journalSet) { s.targets, s.eligible = journals, eligible })
	js.broker.Enforce()
}

// RemoveJournal forgets all messages of a replicated journal, which another node leads or will lead.
func (js *Journals) RemoveJournal(id string) {
	j := js.opened()[id]
	if j == nil {
		return
	}
	js.change(func(s *journalSet) { delete(s.open, id) })
	for _, t := range js.usersOf(j) {
		t.leaveJournal(j)
	}
	for name := range j.hidden.Range { // such a topic is no user of the journal, but counts its messages there
		if t := js.broker.FindTopic(name.(string)); t != nil {
			Of(t).leaveJournal(j)
		}
	}
}

// leaveJournal disconnects the topic and its channels from a journal, which keeps the messages.
func (t *Topic) leaveJournal(j *openJournal) {
	t.opening.Lock()
	defer t.opening.Unlock()
	t.leave(func(s *stream) bool { return s.journal == j })
	t.countLeaving()
}

const answerPollInterval = 5 * time.Millisecond

// PauseJournal prepares a change of leader that delivers nothing twice: it stops deliveries from a replicated journal, and returns
// when consumers have answered its messages in flight, or ctx is done, and the journal has recorded the answers. If the leader does not
// change after all, ResumeJournal must follow.
func (js *Journals) PauseJournal(ctx context.Context, id string) error {
	j := js.opened()[id]
	if j == nil {
		return queue.ErrNoJournal
	}
	cursors := js.cursorsIn(j)
	for _, cur := range cursors {
		cur.pause()
		if ctx.Err() != nil { // the journal may record no answer after the flush below
			cur.channel.ExpectNewLeader(cur)
		}
		cur.channel.Recall(cur)
	}
	for _, cur := range cursors {
		for cur.Lent() > 0 {
			if !sleep.For(ctx, answerPollInterval) {
				return errors.Join(ctx.Err(), j.Flush())
			}
			cur.channel.Recall(cur) // a message that is requeued would wait in memory
		}
	}
	return j.Flush()
}

// ResumeJournal delivers again after PauseJournal.
func (js *Journals) ResumeJournal(id string) {
	if j := js.opened()[id]; j != nil {
		for _, cur := range js.cursorsIn(j) {
			cur.paused.Store(false)
			cur.Resume()
		}
	}
}

func (js *Journals) cursorsIn(j *openJournal) (all []*cursor) {
	for _, t := range js.usersOf(j) {
		for _, c := range t.queue.Channels() {
			all = append(all, slices.DeleteFunc(cursorsOf(c), func(cur *cursor) bool { return cur.stream.journal != j })...)
		}
	}
	return all
}
