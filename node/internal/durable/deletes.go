package durable

import (
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// A journal misses deletes while it has no leader, and so does a log while it moves. Logs and cursors
// therefore store the logical time of their creation, which is later compared with the mesh's deletes.

// CheckDeletesStored returns an error while a local journal cannot write, and so may still have a deleted queue on
// disk. Its cursors store no creation times, so only the registry's would tell after a crash that they are deleted.
func (js *Journals) CheckDeletesStored() error {
	for j := range js.local {
		if err := j.WriteErr(); err != nil {
			return err
		}
	}
	return nil
}

// removeAllDeleted removes from a journal the deleted topics and channels that are not open here.
func (js *Journals) removeAllDeleted(j *journal.Journal) error {
	inJournal := func(s *stream) bool { return s.journal.Journal == j }
	for _, stored := range j.Topics() {
		if t := js.broker.FindTopic(stored.Name().Topic); t != nil && slices.ContainsFunc(Of(t).streams(), inJournal) {
			continue
		}
		if err := js.removeDeleted(stored); errors.Is(err, errLettersRefused) { // that must not hold up the journal's other topics
			js.log.Error("failed to apply intent", "kind", "delete", "topic", stored.Name().Topic, "err", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// restamp raises the logical creation times of a log, which may be nil, to the moment when this node joined its mesh,
// so that the mesh's earlier deletes do not remove it. The journal records that, because its next leader may have
// joined earlier.
func (js *Journals) restamp(t *journal.Topic) {
	if js.Mesh == nil || t == nil {
		return
	}
	if joined := js.Mesh.JoinedAt(); joined != 0 {
		t.RaiseCreated(joined)
	}
}

// deleted returns the channels of a log that the mesh has deleted since they were created, and whether that is true of
// the whole log.
func (js *Journals) deleted(t *journal.Topic) (channels []string, whole bool) {
	if js.Mesh == nil || t == nil {
		return nil, false
	}
	if !t.Replicated() && markIn(t.Journal(), t.Name().Topic) == Shown && t.Stage() != journal.Arriving {
		return nil, false // a local journal misses deletes only in a move
	}
	name := t.Name()
	channels = slices.DeleteFunc(t.Channels(), func(c string) bool { return !js.isChannelDeleted(t, c) })
	return channels, js.Mesh.Deleted(name.Topic, name.Channel, t.Created(""))
}

// isChannelDeleted reports whether a delete covers a channel of a log. A channel that was copied from
// another node can be older than its topic here. A delete of the topic that falls between the two
// removes neither from this node, so the channel must keep its messages.
func (js *Journals) isChannelDeleted(t *journal.Topic, channel string) bool {
	topic, created := t.Name().Topic, t.Created(channel)
	if js.Mesh.Deleted(topic, "", created) {
		created = max(created, t.Created(""))
	}
	return js.Mesh.Deleted(topic, channel, created)
}

// LogStamp returns the creation stamp to store for a log. A channel's own log is never older than its
// topic, for the reason given at isChannelDeleted. js.Mesh must be set.
func (js *Journals) LogStamp(log journal.Name) uint64 {
	return max(js.Mesh.Created(log.Topic, ""), js.Mesh.Created(log.Topic, log.Channel))
}

// CursorStamp returns the creation stamp for a cursor that moves out of a local journal. js.Mesh must be set.
//
// A channel that is being deleted is no longer registered, and so gets the stamp of a new one and survives. That is a
// known issue. An older stamp could instead lose the messages of a channel that has just been created again.
func (js *Journals) CursorStamp(topic, channel string) uint64 {
	const oldestStamp = 1
	stamp := js.Mesh.Created(topic, channel)
	if invariants.Listening() && js.Mesh.Deleted(topic, channel, oldestStamp) {
		(&invariants.Queue{DataPath: js.dir, Topic: topic, Channel: channel}).Report(invariants.Stamped, "")
	}
	return stamp
}

// removeDeleted removes a log, or its cursors, if the mesh has deleted the topic or those channels. t may be nil.
func (js *Journals) removeDeleted(t *journal.Topic) error {
	js.restamp(t) // deletes from before this node joined the mesh do not count
	channels, whole := js.deleted(t)
	if err := js.saveNewerIn(t, channels, whole); err != nil {
		return err
	}
	if whole {
		return t.Remove()
	}
	for _, c := range channels {
		if err := t.Journal().RemoveChannel(c, t.Name()); err != nil { // in another log the channel may be newer than the delete
			return err
		}
	}
	return nil
}

// RemoveDeleted removes the messages of an earlier, deleted topic or channel of the same name. A journal still has
// those if this node took it over before it learnt of the delete.
func (t *Topic) RemoveDeleted() {
	for _, s := range t.streams() {
		t.js.restamp(s.stored)
		if channels, whole := t.js.deleted(s.stored); whole || len(channels) > 0 {
			t.leaveJournal(s.journal)
			t.queue.Enforce() // reconnects to the journal, and newStream applies the deletes on the way
		}
	}
}
