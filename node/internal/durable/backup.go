package durable

import (
	"cmp"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Moves returns a counter by which a backup notices that messages have moved between logs while it read them. It rises
// after they are copied and before the originals go. Dead letters and a user's moves to another topic need not count.
func (js *Journals) Moves() uint64 { return js.moves.Load() }

// HasLocal reports whether any unreplicated journal of this node holds a topic.
func (js *Journals) HasLocal() bool {
	for j := range js.local {
		if j.HasTopics() {
			return true
		}
	}
	return false
}

// Streams lists the logs for a backup: those in local journals, and in the replicated ones that this node certainly
// leads. It also returns the names of those replicated journals.
func (js *Journals) Streams() (all []backup.Stream, leads []string) {
	for _, j := range js.opened() {
		var streams []backup.Stream
		certain := true
		for _, t := range j.Topics() {
			positions := t.CompactPlaces()
			streams = j.appendStream(streams, t.Name(), t.Stage(), positions.Last, "")
			certain = certain && !positions.InDoubt
		}
		if !certain || !js.isOpen(j) {
			continue
		}
		all = append(all, streams...)
		if j.replicated() {
			leads = append(leads, j.name)
		}
	}
	return all, leads
}

// appendStream adds a log to the list for a backup. During a handover (mark) or a move (stage), it leaves out the
// incomplete copy, and flags the original as Moving. hold names the snapshot to read from, if any.
func (j *openJournal) appendStream(all []backup.Stream, name journal.Name, stage journal.Stage, last uint64, hold string) []backup.Stream {
	mark := markIn(j.Journal, name.Topic)
	if mark == Copy || stage == journal.Arriving {
		return all
	}
	moving := mark == Hidden || stage == journal.Leaving
	return append(all, backup.Stream{Journal: j.name, Name: name.String(), Topic: name.Topic, Last: last, Hold: hold, Moving: moving})
}

// ReadStream returns the messages of a stream that are unfinished or retained, with sequence numbers from first to
// s.Last. It ends the page once it has read about that many bytes.
func (js *Journals) ReadStream(s backup.Stream, first uint64, bytes int) (page backup.Page, err error) {
	name := journal.ParseName(s.Name)
	page.Topic, page.Next = name.Topic, s.Last+1
	if s.Hold != "" { // read from the snapshot that is held for this backup
		err = errNotHeld
		if t := js.Holds.find(s); t != nil {
			err = fillPage(&page, t, kindOf(name) == shared, first, bytes)
		}
		return page, err
	}
	j := js.opened()[s.Journal]
	if j == nil {
		return page, queue.ErrNoQuorum
	}
	if t := j.Find(name); t != nil { // otherwise it has been removed, with all its messages
		err = fillPage(&page, t, kindOf(name) == shared, first, bytes)
	}
	if !js.isOpen(j) { // another node leads by now, so the page may be stale
		return page, queue.ErrNoQuorum
	}
	return page, err
}

// readable is a stream as it was held or, without a hold, as it is now.
type readable interface {
	CompactPlaces() journal.Places
	ReadFrom(from uint64) (first uint64, batch []message.Message, lost int64, err error)
}

// fillPage adds the messages from first up to page.Next, and lowers page.Next if they exceed bytes. In a stream for all
// channels, the messages that are not yet released to the channels count as waiting in the topic.
func fillPage(page *backup.Page, t readable, forAllChannels bool, first uint64, bytes int) error {
	// The positions are read before the messages. What channels need only shrinks, so nothing is missed.
	positions := t.CompactPlaces()
	if positions.InDoubt {
		return queue.ErrNoQuorum
	}
	channels := slices.Sorted(maps.Keys(positions.Channels))
	for next := first; next < page.Next; {
		from, batch, lost, err := t.ReadFrom(next)
		if page.Lost += uint64(lost); err != nil || len(batch) == 0 {
			return err
		}
		for i := range batch {
			if next = from + uint64(i); next >= page.Next || bytes <= 0 {
				page.Next = min(page.Next, next)
				return nil
			}
			r := backupRecord(&batch[i], next, &positions, channels)
			r.Waiting = forAllChannels && next > positions.Released
			if r.Waiting || r.Retained || len(r.Channels) > 0 {
				page.Records = append(page.Records, r)
			}
			bytes -= r.Size()
		}
		next++ // past the batch's last message
	}
	return nil
}

// backupRecord returns a message as a backup stores it, with those of the channels that have yet to finish it. number
// is its sequence number.
func backupRecord(m *message.Message, number uint64, positions *journal.Places, channels []string) backup.Record {
	r := backup.Record{
		ID: m.ID, Timestamp: m.Timestamp, Body: m.Body, Progress: backup.Progress{Attempts: m.Attempts, Due: m.Due}, Retained: number >= positions.Retained,
	}
	if number > positions.Released { // it still waits in the topic, so no channel has it
		return r
	}
	for _, name := range channels {
		cursor := positions.Channels[name]
		if u, delivered := cursor.Lookup(number); delivered || number >= cursor.Next {
			r.Channels = append(r.Channels, backup.Pending{Channel: name, Progress: cmp.Or(backup.Progress{Attempts: u.Attempts, Due: u.Due}, r.Progress)})
		}
	}
	return r
}

// Accepts reports whether the topic has a journal for new messages now, or needs none.
func (t *Topic) Accepts() bool {
	state := t.state.Load()
	return !state.durable() || (state.sinkJournal != nil && t.js.isOpen(state.sinkJournal))
}
