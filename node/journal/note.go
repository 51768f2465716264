package journal

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A journal keeps one text for a topic, in the order of its other records, so that each later leader finds it. The note outlives the
// topic. It is stored as the name of a cursor without messages, which every release keeps and none delivers.

// noteMark stands for the channel in the Name of a note. No channel can have this name.
const noteMark = "#note"

// notePosition is where the cursor of a note stands.
const notePosition = 1

// isNote reports whether n names the pseudo-topic in which SetNote stores a text. It has no
// messages.
func (n Name) isNote() bool { return n.Channel == noteMark }

// noteLog returns the pseudo-topic that stores a topic's note (see SetNote), and creates it if necessary. j.mu is held.
func (j *Journal) noteLog(topic string) *Topic {
	if j.notes[topic] == nil {
		j.notes[topic] = j.newTopic(Name{Topic: topic, Channel: noteMark})
	}
	return j.notes[topic]
}

// Noted returns the topics for which a text was stored with SetNote, sorted.
func (j *Journal) Noted() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Sorted(maps.Keys(j.notes))
}

// Note returns the text that was last set for a topic, or "".
func (j *Journal) Note(topic string) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	t := j.notes[topic]
	if t == nil {
		return ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	text, _ := t.latestNote()
	return text
}

// latestNote returns the newest text of SetNote, which stores it as a cursor's name with the version as its creation
// stamp. A crash during SetNote can leave two. t.mu is held.
func (t *Topic) latestNote() (text string, version uint64) {
	for _, c := range t.cursors {
		if c.created > version {
			text, version = c.channel, c.created
		}
	}
	return text, version
}

// SetNote stores a text for a topic, which each later leader of the journal will find. The text becomes the name of the
// only cursor of a pseudo-topic, with a version as its creation stamp. It does not wait for the disk.
func (j *Journal) SetNote(topic, text string) {
	t := j.Topic(Name{Topic: topic, Channel: noteMark})
	defer t.lockToPropose()()
	_, version := t.latestNote()
	note := t.newCursor(text, notePosition)
	note.created = version + 1
	note.propose(cursorRecord{whole: true, next: note.next, created: note.created})
	for _, c := range t.cursors {
		if c != note {
			c.remove()
		}
	}
}

// ReplaceWithNote is like Replace, and stores text under name, as SetNote does, in the same write: both
// are stored, or neither. r may be nil. Nobody else may set that note meanwhile.
func (t *Topic) ReplaceWithNote(batch []message.Message, r Revoker, name, text string) error {
	defer t.excludePublishers()()
	size, err := t.admit(batch)
	if err != nil {
		return err
	}
	log := t.journal.Topic(Name{Topic: name, Channel: noteMark})
	log.mu.Lock()
	_, version := log.latestNote()
	log.mu.Unlock()
	note := cursorRecord{channel: text, whole: true, next: notePosition, created: version + 1}
	err = t.journal.submit(func(e *entry) {
		e.batches, e.bytes = append(e.batches, published{t, batch, r}), e.bytes+size
		e.notes = appendRecord(e.notes, kindCursor, log.name, note.append)
	})
	if err == nil {
		t.journal.SetNote(name, text) // repeats that record, and removes the earlier note
	}
	return err
}

// Sync is like Flush, and waits for the disk even with Options.Lazy.
func (j *Journal) Sync() error {
	if err := j.Flush(); err != nil || !j.o.Lazy {
		return err
	}
	return j.replica.files.Sync()
}
