package durable

import (
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A delete removes a queue from all journals to which its topic is connected. To spare the messages
// of a journal, the topic leaves it before the delete, and opens it again afterwards.

// sparing says what a delete must spare.
type sparing struct {
	journals func(*openJournal) bool

	// ignoresEmptyLogs is set if only logs with messages or history bring their queues back.
	ignoresEmptyLogs bool
}

// LeaveTakenOver makes a delete on this node alone spare the journals that this node leads for others.
// The caller calls reopen after the delete.
func (t *Topic) LeaveTakenOver() (reopen func() error) {
	t.opening.Lock()
	defer t.opening.Unlock()
	return t.spare(&sparing{journals: func(j *openJournal) bool { return !j.own }, ignoresEmptyLogs: true})
}

// LeaveNewer makes a late delete spare the replicated journals in which its channel, or the topic for
// "", is newer than the logical time deleted. Another leader has created the queue there, while this
// node missed the delete. The caller calls reopen after the delete. It is nil if nothing is spared.
func (t *Topic) LeaveNewer(channel string, deleted uint64) (reopen func() error) {
	t.opening.Lock()
	defer t.opening.Unlock()
	var newer []*openJournal
	for _, l := range t.Logs() {
		if l.Replicated() && l.Created(channel) > deleted {
			newer = append(newer, l.host)
		}
	}
	if newer == nil || seeded.Sometimes(seeded.DeleteNewerLog, 1) {
		return nil
	}
	var stale []*cursor
	if channel == "" {
		stale = t.staleCursors(deleted)
	}
	reopen = t.spare(&sparing{journals: func(j *openJournal) bool { return slices.Contains(newer, j) }})
	for _, cur := range stale {
		// The last channel stays, because it has taken the messages that waited in the topic.
		if log := cur.stream.stored; len(log.Channels()) > 1 {
			_ = log.Journal().RemoveChannel(cur.channel.Name(), log.Name()) // a journal that cannot write records this later
		}
	}
	return reopen
}

// staleCursors returns the cursors that channels from before the topic's delete have added to logs
// from after it. They would bring those channels back. t.opening is held.
func (t *Topic) staleCursors(deleted uint64) (stale []*cursor) {
	for _, c := range t.channels {
		for _, cur := range cursorsOf(c) {
			log := cur.stream.stored
			if cur.isNew && log.Replicated() && log.Created("") > deleted && log.Created(c.Name()) < deleted {
				stale = append(stale, cur)
			}
		}
	}
	return stale
}

// spare disconnects the topic from some journals until reopen is called. t.opening is held.
func (t *Topic) spare(s *sparing) (reopen func() error) {
	t.sparing = append(t.sparing, s)
	t.leave(func(one *stream) bool { return s.journals(one.journal) })
	t.js.forget(t, slices.DeleteFunc(t.js.usedBy(t), func(j *openJournal) bool { return !s.journals(j) }))
	return func() error {
		t.opening.Lock()
		t.sparing = slices.DeleteFunc(t.sparing, func(other *sparing) bool { return other == s })
		t.opening.Unlock()
		return t.js.reopen(t.name, s)
	}
}

// isSparing reports whether a delete under way must not reach a journal. t.opening is held.
func (t *Topic) isSparing(j *openJournal) bool {
	return slices.ContainsFunc(t.sparing, func(s *sparing) bool { return s.journals(j) })
}

// reopen creates the topic and the channels that the spared journals have, unless the mesh has deleted them.
func (js *Journals) reopen(topic string, s *sparing) (failed error) {
	for _, j := range js.opened() {
		if !s.journals(j) {
			continue
		}
		for _, log := range j.TopicsOf(topic) {
			deleted, whole := js.deleted(log)
			if whole || (s.ignoresEmptyLogs && isEmpty(log)) {
				continue
			}
			living := slices.DeleteFunc(log.Channels(), func(c string) bool { return slices.Contains(deleted, c) })
			failed = errors.Join(failed, js.broker.Ensure(queue.Names{Topic: topic, Channels: living}))
		}
	}
	if t := js.broker.FindTopic(topic); t != nil {
		t.Enforce()
	}
	return failed
}
