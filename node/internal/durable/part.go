package durable

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Part is all that one journal has of a topic, for package homes, which moves it to another journal. A hidden part takes and delivers
// nothing. The Part of a replicated journal fails once this node's leadership has ended, even if it leads again.
type Part struct {
	js *Journals

	// host is the journal, as this node led it when the Part was made.
	host *openJournal

	topic string
}

// Mark says what each later leader of a journal does with a part. It begins the note.
type Mark string

// The marks of a part.
const (
	Shown  Mark = "=" // the part is in use
	Hidden Mark = "-" // the part takes and delivers nothing
	Copy   Mark = "+" // the part is hidden, and left out of backups
)

// noteIn splits what a journal has stored about a topic's handover into its first byte, which says whether the topic is
// in use there, and the text.
func noteIn(j *journal.Journal, topic string) (Mark, string) {
	if note := j.Note(topic); note != "" {
		return Mark(note[:1]), note[1:]
	}
	return Shown, ""
}

// markIn returns whether a topic is in use in a journal (Shown), or hidden there by a handover.
func markIn(j *journal.Journal, topic string) Mark {
	mark, _ := noteIn(j, topic)
	return mark
}

// JournalOf returns the name of the journal that stores a home. safety chooses between the two local journals.
func JournalOf(home policy.Home, safety policy.Safety) string {
	switch {
	case home.Replicas > 1:
		return home.ID
	case safety == policy.Safety(policy.OnDisk):
		return diskJournal
	}
	return fsyncJournal
}

// Part returns a topic's part of a journal that this node leads.
func (js *Journals) Part(journalName, topic string) (Part, error) {
	j, err := js.get(journalName)
	return Part{js, j, topic}, err
}

// Hidden returns the topic's part of each journal in which a handover has taken it out of use.
func (js *Journals) Hidden(topic string) (all []Part) {
	for _, j := range js.opened() {
		if j.hides(topic) {
			all = append(all, Part{js, j, topic})
		}
	}
	return all
}

// CheckShown returns ErrMoving while some of the topic's messages here are out of use because they move between
// journals. An operation on all messages would miss them on both sides. An incomplete copy does not count.
func (t *Topic) CheckShown() error {
	hidden := slices.ContainsFunc(t.js.Hidden(t.name), func(p Part) bool { return markIn(p.host.Journal, t.name) != Copy })
	if _, showing := t.js.showing.Load(t.name); hidden || showing || t.leaving.Load() > 0 {
		return ErrMoving
	}
	return nil
}

// HiddenTopics returns the topics that a handover has taken out of use in some journal, once for each such journal.
func (js *Journals) HiddenTopics() (all []string) {
	for _, j := range js.opened() {
		for topic := range j.hidden.Range {
			all = append(all, topic.(string))
		}
	}
	return all
}

// hides reports whether a handover has taken a topic out of use in the journal.
func (j *openJournal) hides(topic string) bool {
	_, hidden := j.hidden.Load(topic)
	return hidden
}

// ReadNotes calls read with what each open journal has stored about the homes of its topics, and does so again for
// every journal that this node takes over. It must be called before the first failover.
func (js *Journals) ReadNotes(read func(topic, note string)) {
	js.readNote = read
	for _, j := range js.opened() {
		js.readNotesOf(j.Journal)
	}
}

// readNotesOf passes what a journal has stored about each topic's home to the callback of ReadNotes.
func (js *Journals) readNotesOf(j *journal.Journal) {
	for _, topic := range j.Noted() {
		_, note := noteIn(j, topic)
		js.readNote(topic, note)
	}
}

// Note returns the state of the topic's home and handover that SetNote has stored in the journal, or "".
func (p Part) Note() string {
	_, note := noteIn(p.host.Journal, p.topic)
	return note
}

// SetNote stores the state of the topic's handover for later leaders of the journal; mark says whether they may use the
// topic's messages. It is durable after Sync.
func (p Part) SetNote(mark Mark, text string) { p.host.SetNote(p.topic, string(mark)+text) }

// Sync returns when all changes survive a power cut.
func (p Part) Sync() error { return p.host.Sync() }

// IsHidden reports whether a handover has taken the topic out of use in this journal.
func (p Part) IsHidden() bool { return p.host.hides(p.topic) }

// Eligible reports whether the journal could take publishes.
func (p Part) Eligible() bool {
	if p.host.replicated() {
		return slices.Contains(p.js.state.Load().eligible, p.host.name)
	}
	return p.host.Err() == nil
}

// Streams returns all sequences of messages that the topic has in this journal. Beside its publishes, there may be one
// that was moved here, or one for a single channel.
func (p Part) Streams() []*journal.Topic { return p.host.TopicsOf(p.topic) }

// Stream returns a log of the topic, and creates it if necessary.
func (p Part) Stream(n journal.Name) *journal.Topic {
	n.Topic = p.topic
	return p.host.Topic(n)
}

// Hide takes the topic out of use in this journal for a handover: nothing more is published there or delivered from
// there. Consumers keep the messages that they have.
func (p Part) Hide() {
	p.js.moves.Add(1)
	p.host.hidden.Store(p.topic, true)
	if t := p.js.broker.FindTopic(p.topic); t != nil {
		t.Enforce() // turns publishers away
		t.AwaitPublishers()
		Of(t).leaveJournal(p.host)
	}
	for _, s := range p.Streams() {
		s.Seal(true)
	}
}

// ExemptFromLocalDelete exempts the topic's hidden messages in this journal from a delete on this node. Show later applies the deletes
// that were meant for the whole mesh.
func (p Part) ExemptFromLocalDelete() {
	p.js.mu.Lock()
	defer p.js.mu.Unlock()
	delete(p.host.users, p.topic) // a delete reaches only the journals that list the topic as a user
}

// Clear drops all messages and cursors of the topic in this journal. The caller has called Hide.
func (p Part) Clear() error {
	p.js.moves.Add(1)
	p.SetTickNote("")
	return p.host.RemoveTopic(p.topic)
}

// Show puts the topic's messages in this journal back into use after a handover, as a failover does: it applies missed
// deletes, creates the topic and its channels, and stores note. After an error the messages stay hidden.
func (p Part) Show(note string) error {
	defer p.js.broker.KeepIdle()()
	for _, s := range p.Streams() {
		if err := p.js.removeDeleted(s); err != nil {
			return err
		}
	}
	for _, s := range p.Streams() {
		s.Seal(s.Stage() == journal.Leaving) // takes publishes again, unless the stream is being moved away
		if err := p.js.broker.Ensure(queue.Names{Topic: p.topic, Channels: s.Channels()}); err != nil {
			return err
		}
	}
	if t := p.js.broker.FindTopic(p.topic); t != nil && markIn(p.host.Journal, p.topic) == Copy {
		return t.MakeRoomForHome(func() error { // the messages were within the limit of the old home
			p.unhide(note)
			return nil
		})
	}
	p.unhide(note)
	return nil
}

// unhide stores note, and connects the topic to its messages in this journal.
func (p Part) unhide(note string) {
	p.SetNote(Shown, note)
	p.js.moves.Add(1)
	p.js.showing.Store(p.topic, true) // CheckShown keeps failing until Enforce has attached the streams
	defer p.js.showing.Delete(p.topic)
	p.host.hidden.Delete(p.topic)
	if t := p.js.broker.FindTopic(p.topic); t != nil {
		t.Enforce()
	}
}

// InTransit reports whether one of the topic's logs in this journal is being moved, as by a drain. A handover must
// neither copy nor clear such a log.
func (p Part) InTransit() bool {
	return slices.ContainsFunc(p.Streams(), func(s *journal.Topic) bool { return s.Stage().Hidden() })
}

// Filled returns the names of the streams that have messages.
func (p Part) Filled() (all []string) {
	for _, s := range p.Streams() {
		if !isEmpty(s) {
			all = append(all, s.Name().String())
		}
	}
	return all
}

// Added receives after this node has taken a journal over. Signals may coalesce.
func (js *Journals) Added() <-chan struct{} { return js.added }
