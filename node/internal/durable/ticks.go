package durable

import (
	"strings"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A home remembers how far the schedule of a topic has come in a note, which is written together with each tick. The
// note is filed under a name that no topic can have, so a release without schedules keeps it and does nothing with it.

const tickSuffix = "#ticks"

// TickNote returns the text of the last SetTickNote or PutTick, or "".
func (p Part) TickNote() string {
	_, text := noteIn(p.host.Journal, p.topic+tickSuffix)
	return text
}

// SetTickNote stores how far the topic's schedule has come. It is durable after Sync.
func (p Part) SetTickNote(text string) {
	if text != p.TickNote() {
		p.host.SetNote(p.topic+tickSuffix, string(Shown)+text)
	}
}

// PutTick publishes a tick, and changes the TickNote from before to after: both are stored, or neither. It fails if
// this part no longer takes the topic's publishes, or has another note. Calls for one topic must not overlap.
func (p Part) PutTick(t *queue.Topic, body, before, after string) error {
	return t.PutTick(body, func(sink queue.Stream) queue.Stream { return tickWriter{sink.(*stream), p, before, after} })
}

// tickWriter is a topic's sink for one PutTick.
type tickWriter struct {
	*stream
	part Part

	// before is the TickNote that the journal must still have, and after is the one to store with the tick.
	before, after string
}

func (w tickWriter) Publish(batch []message.Message, _ queue.Replaced) error {
	if w.journal != w.part.host || w.part.TickNote() != w.before {
		return queue.ErrAway
	}
	return w.stored.PublishWithNote(batch, w.part.topic+tickSuffix, string(Shown)+w.after)
}

// Ticked calls yield with each part that has had a TickNote, in the journals that this node leads.
func (js *Journals) Ticked(yield func(topic string, p Part) bool) {
	for _, j := range js.opened() {
		for _, name := range j.Noted() {
			if topic, found := strings.CutSuffix(name, tickSuffix); found && !yield(topic, Part{js, j, topic}) {
				return
			}
		}
	}
}

// Led returns a value that compares equal for as long as this node leads the same journals.
func (js *Journals) Led() any { return js.state.Load() }
