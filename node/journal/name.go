package journal

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Name says which messages of a topic are meant. Each name has a sequence of its own, so that no other cursor, depth or replay has to skip
// its messages. All have the same kinds of records, and go with their channel or topic.
type Name struct {
	Topic string

	// Channel, if set, selects the messages that only this channel gets.
	Channel string

	// Archive selects the history that came from other journals.
	Archive bool

	// Move, if set, is the id of the move that has brought these messages from another journal.
	Move string
}

// ArchiveMark ends the name of an archive. No channel can have this name.
const ArchiveMark = "#history"

// MoveMark precedes the id of a move. No topic or channel can have it in its name.
const MoveMark = "@"

// String returns the name as records and snapshots have it.
func (n Name) String() string {
	switch {
	case n.Move != "":
		return Name{Topic: n.Topic, Channel: n.Channel, Archive: n.Archive}.String() + MoveMark + n.Move
	case n.Archive:
		return n.Topic + ":" + ArchiveMark
	case n.Channel != "":
		return n.Topic + ":" + n.Channel
	}
	return n.Topic
}

// ParseName undoes Name.String.
func ParseName(text string) Name {
	text, move, _ := strings.Cut(text, MoveMark)
	topic, rest, _ := strings.Cut(text, ":")
	if rest == ArchiveMark {
		return Name{Topic: topic, Archive: true, Move: move}
	}
	return Name{Topic: topic, Channel: rest, Move: move}
}

// Name returns the name that the topic was opened with.
func (t *Topic) Name() Name { return ParseName(t.name) }

// Find returns the log with a name, or nil.
func (j *Journal) Find(n Name) *Topic {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.topics[n.Topic][n]
}

// Topic is like Find, but creates a missing log. The log reaches the disk with its first message or channel.
func (j *Journal) Topic(n Name) *Topic {
	j.mu.Lock()
	defer j.mu.Unlock()
	if n.isNote() {
		return j.noteLog(n.Topic)
	}
	if j.topics[n.Topic] == nil {
		j.topics[n.Topic] = map[Name]*Topic{}
	}
	t := j.topics[n.Topic][n]
	if t == nil {
		t = j.newTopic(n)
		j.topics[n.Topic][n] = t
	}
	return t
}

func (j *Journal) newTopic(n Name) *Topic {
	return &Topic{journal: j, name: n.String(), runTable: noMessages, cursors: map[string]*Cursor{}}
}

// forget removes a name from the journal's map of topics. j.mu is held.
func (j *Journal) forget(n Name) {
	if delete(j.topics[n.Topic], n); len(j.topics[n.Topic]) == 0 {
		delete(j.topics, n.Topic)
	}
}

// Topics returns all logs of the journal, sorted by name.
func (j *Journal) Topics() []*Topic {
	return slices.SortedFunc(slices.Values(j.allTopics()), byName)
}

// HasTopics reports whether the journal has any log of messages. Unlike Topics, it builds no list.
func (j *Journal) HasTopics() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, names := range j.topics {
		if len(names) > 0 {
			return true
		}
	}
	return false
}

// TopicsOf returns all logs of one topic, sorted by name: its main log, those for single channels,
// its archive, and those that have moved here from other journals.
func (j *Journal) TopicsOf(topic string) []*Topic {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.SortedFunc(maps.Values(j.topics[topic]), byName)
}

func byName(a, b *Topic) int { return cmp.Compare(a.name, b.name) }

func (j *Journal) allTopics() (all []*Topic) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, names := range j.topics {
		all = slices.AppendSeq(all, maps.Values(names))
	}
	return all
}

// RemoveTopic drops all that the journal has of a topic, with one write.
func (j *Journal) RemoveTopic(topic string) error {
	j.mu.Lock()
	found := len(j.topics[topic]) > 0
	for _, t := range j.topics[topic] {
		t.mu.Lock()
		t.remove()
		t.mu.Unlock()
	}
	j.mu.Unlock()
	if !found {
		return nil
	}
	return j.Flush()
}

// RemoveChannel drops a channel's cursor from each named log, or the whole log if it belongs to that channel, with
// one write. If that write fails, a later one records the removal.
func (j *Journal) RemoveChannel(channel string, from ...Name) error {
	j.mu.Lock()
	found := false
	for _, n := range from {
		if t := j.topics[n.Topic][n]; t != nil {
			t.mu.Lock()
			if n.Channel == channel {
				t.remove()
				found = true
			} else if c := t.cursors[channel]; c != nil {
				c.remove()
				found = true
			}
			t.mu.Unlock()
		}
	}
	j.mu.Unlock()
	if !found {
		return nil
	}
	return j.Flush()
}
