package durable

import (
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A queue that misses its delete goes on taking messages. Before the delete is applied, those become dead letters. They
// are written straight into a log of the default dead-letter topic: in the replicated journal of their originals, or
// else in the local one with fsync. So they are as safe as their originals, and the delete needs no other journal, no
// other node and no open topic, none of which a start or a takeover has yet. Package move takes them on from there.

// LetterRetry is the pause after which a delete tries again whose letters were refused.
const LetterRetry = time.Second

// letterBatch is how many letters are written together.
const letterBatch = 1024

var errLettersRefused = errors.New("the delete waits until its newer messages are dead letters")

// LateDeletes connects the journals to what their node knows of late deletes.
type LateDeletes struct {
	// Time returns the wall time of the last delete of a channel or its topic. It is 0 if the delete has come in
	// time, or has no time.
	Time func(topic, channel string) int64

	// Stored gets the origins of new letters, once their topic is open. It may block.
	Stored func([]queue.Letter)
}

// lateState is what the late deletes under way have done.
type lateState struct {
	// mu is held while letters are made, and guards made. It is taken after the opening lock of the deleted topic,
	// and before that of the dead-letter topic.
	mu sleep.Mutex

	// made holds, by topic, the letters of deletes that have failed halfway, so that a retry repeats none.
	made map[string]map[original]*madeLetter

	// retrying has as its keys the journals whose deletes are about to be tried again.
	retrying sync.Map
}

// original tells a message of a channel from all others. Nodes with the same node id may repeat an id.
type original struct {
	channel   string
	id        message.ID
	published int64
	body      uint64
}

var bodySeed = maphash.MakeSeed()

type madeLetter struct {
	queue.Letter
	isStored bool
}

// letterWriter makes the letters of one topic.
type letterWriter struct {
	js    *Journals
	topic string
	made  map[original]*madeLetter

	// stored holds the letters that this writer has stored.
	stored []queue.Letter
}

// withLetterWriter calls write, and then opens the dead-letter topic if that has got letters.
func (js *Journals) withLetterWriter(topic string, write func(*letterWriter) error) error {
	js.late.mu.Lock()
	defer js.late.mu.Unlock()
	w := &letterWriter{js: js, topic: topic, made: js.late.made[topic]}
	if w.made == nil {
		w.made = map[original]*madeLetter{}
	}
	err := write(w)
	if len(w.stored) > 0 {
		js.log.Info("a late delete has made dead letters of newer messages", "topic", topic, "count", len(w.stored))
		go js.openLetters(w.stored) // that waits for the mesh, which the callers must not
	}
	if err != nil {
		js.late.made[topic] = w.made
		return fmt.Errorf("%w: %w", errLettersRefused, err)
	}
	delete(js.late.made, topic)
	return nil
}

func (js *Journals) openLetters(letters []queue.Letter) {
	_ = js.broker.Ensure(queue.Names{Topic: policy.DefaultDeadLetters}) // the next start or letter makes up for a failure
	if t := js.broker.FindTopic(policy.DefaultDeadLetters); t != nil {
		t.Enforce()
		js.Late.Stored(letters)
	}
}

// lateTime is Late.Time for the queues that get letters. The default dead-letter topic cannot take its own.
func (js *Journals) lateTime(topic, channel string) int64 {
	if js.Late.Time == nil || topic == policy.DefaultDeadLetters {
		return 0
	}
	return js.Late.Time(topic, channel)
}

// SaveNewer makes dead letters of the messages that the delete of a channel, or of the topic for "", is about to
// remove, and that are newer than it. deleted is its logical time. The queue must deliver nothing meanwhile.
func (t *Topic) SaveNewer(channel string, deleted uint64) error {
	since := t.js.lateTime(t.name, channel)
	if since == 0 {
		return nil
	}
	return t.js.withLetterWriter(t.name, func(w *letterWriter) error {
		t.queue.AwaitPublishers()
		if err := t.saveNewer(w, channel, deleted, since); err != nil || len(w.stored) == 0 {
			return err
		}
		t.queue.AwaitPublishers() // the writes took long enough for a publisher who had just been let through
		return t.saveNewer(w, channel, deleted, since)
	})
}

func (t *Topic) saveNewer(w *letterWriter, channel string, deleted uint64, since int64) error {
	queues := []string{channel} // the topic's own queue comes first, because its messages may be on their way to the channels
	for _, c := range t.queue.Channels() {
		if channel == "" && !c.Ephemeral() {
			queues = append(queues, c.Name())
		}
	}
	for _, name := range queues {
		next := t.queue.ScanUnjournaled(name, max(since, t.js.lateTime(t.name, name)))
		if err := w.writeAll(nil, name, next); err != nil {
			return err
		}
	}
	for _, l := range t.Logs() {
		if l.Replicated() && l.Created(channel) > deleted { // LeaveNewer spares it
			continue
		}
		if err := w.saveLog(l.Topic, channel, since); err != nil {
			return err
		}
	}
	return nil
}

// saveNewerIn is like SaveNewer for a log that is not in use, and for the results of deleted.
func (js *Journals) saveNewerIn(log *journal.Topic, channels []string, whole bool) error {
	if whole {
		channels = []string{log.Name().Channel}
	}
	for _, channel := range channels {
		since := js.lateTime(log.Name().Topic, channel)
		if since == 0 {
			continue
		}
		if err := js.withLetterWriter(log.Name().Topic, func(w *letterWriter) error { return w.saveLog(log, channel, since) }); err != nil {
			js.retryDeletes(log.Journal())
			return err
		}
	}
	return nil
}

// retryDeletes applies the deletes that a replicated journal has missed after a pause, if this node still leads it.
func (js *Journals) retryDeletes(j *journal.Journal) {
	if _, isDue := js.late.retrying.LoadOrStore(j, true); isDue {
		return
	}
	time.AfterFunc(LetterRetry, func() {
		js.late.retrying.Delete(j)
		for _, open := range js.opened() {
			if open.Journal == j && open.replicated() && !js.broker.Stopping() && js.removeAllDeleted(j) == nil {
				js.broker.Enforce() // connects the topics that have the deleted names again
			}
		}
	})
}

// livingNamesIn is like namesIn, without the queues whose deletes wait for their letters.
func (js *Journals) livingNamesIn(j *journal.Journal) []queue.Names {
	var all []queue.Names
	for _, log := range j.Topics() {
		deleted, whole := js.deleted(log)
		if name := log.Name().Topic; !whole && markIn(j, name) == Shown && !isLeftBehind(log) {
			living := slices.DeleteFunc(log.Channels(), func(c string) bool { return slices.Contains(deleted, c) })
			all = append(all, queue.Names{Topic: name, Channels: living})
		}
	}
	return all
}

// saveLog makes letters of the messages after a time that a channel of a log has yet to finish. For "", it does so for
// all channels, and for the messages that wait in the topic.
func (w *letterWriter) saveLog(log *journal.Topic, channel string, since int64) error {
	if log.Idle() {
		return nil
	}
	queues := []string{channel}
	if channel == "" {
		queues = slices.Compact(slices.Sorted(slices.Values(append(log.Channels(), "", log.Name().Channel))))
	}
	var home *journal.Journal
	if log.Replicated() {
		home = log.Journal()
	}
	for _, name := range queues {
		if err := w.writeAll(home, name, scanLog(log, name, max(since, w.js.lateTime(w.topic, name)))); err != nil {
			return err
		}
	}
	return nil
}

// scanLog returns a scanner for the messages after a time that a channel has yet to finish, or that wait in the topic for "".
func scanLog(log *journal.Topic, channel string, after int64) queue.Scanner {
	end := log.End()
	next, err := log.Find(journal.Point{Time: after})
	return func() (found []message.Message, _ error) {
		for err == nil && next < end && len(found) == 0 {
			var batch []message.Message
			if next, batch, _, err = log.ReadFrom(next); len(batch) == 0 {
				next = end
			}
			for _, m := range batch {
				_, isInTopic := log.Awaited(next, "")
				state, isAwaited := log.Awaited(next, channel)
				if isAwaited && isInTopic == (channel == "") && m.Timestamp > after {
					m.Attempts = max(m.Attempts, state.Attempts)
					found = append(found, m)
				}
				next++
			}
		}
		return found, err
	}
}

// writeAll makes letters of all messages of a scanner. home is their replicated journal, or nil.
func (w *letterWriter) writeAll(home *journal.Journal, channel string, next queue.Scanner) error {
	var waiting []message.Message
	for {
		batch, err := next()
		if err != nil {
			return err
		}
		waiting = append(waiting, batch...)
		for len(waiting) > 0 {
			front := message.Front(waiting, letterBatch, queue.MoveBytes)
			if len(front) == len(waiting) && len(batch) > 0 { // more may fit into this write
				break
			}
			if err := w.write(home, channel, front); err != nil {
				return err
			}
			waiting = waiting[len(front):]
		}
		if len(batch) == 0 {
			return nil
		}
	}
}

// write makes letters of the messages that have none yet. A refused letter keeps its id, so that its origin is recorded once.
func (w *letterWriter) write(home *journal.Journal, channel string, batch []message.Message) error {
	a := queue.Again{Topic: policy.DefaultDeadLetters}
	var due []*madeLetter
	for _, m := range batch {
		key := original{channel, m.ID, m.Timestamp, maphash.String(bodySeed, m.Body)}
		l := w.made[key]
		if l == nil {
			l = &madeLetter{Letter: queue.Letter{
				Topic: w.topic, Channel: channel, Attempts: m.Attempts, Published: m.Timestamp,
				After: queue.Returned, Original: m.ID, Error: queue.LateDelete,
			}}
			w.made[key] = l
		}
		if !l.isStored {
			due, a.Letters = append(due, l), append(a.Letters, l.Letter)
			a.Messages = append(a.Messages, message.Message{Body: m.Body})
		}
	}
	if len(due) == 0 {
		return nil
	}
	w.js.broker.RecordLetters(a)
	for i, l := range due {
		l.Letter, a.Messages[i].Timestamp = a.Letters[i], a.Letters[i].Died
		(&invariants.Queue{DataPath: w.js.dir, Topic: w.topic, Channel: channel}).Report(invariants.Late, a.Messages[i].Body)
	}
	if err := w.js.storeLetters(home, a.Messages); err != nil {
		return err
	}
	for _, l := range due {
		l.isStored = true
	}
	w.stored = append(w.stored, a.Letters...)
	return nil
}

// storeLetters writes letters into a replicated journal or, if that is nil or cannot have them, into the local one.
func (js *Journals) storeLetters(j *journal.Journal, batch []message.Message) error {
	if t := js.broker.FindTopic(policy.DefaultDeadLetters); t != nil {
		Of(t).opening.Lock() // or Settle could remove the log as empty
		defer Of(t).opening.Unlock()
	}
	name := journal.Name{Topic: policy.DefaultDeadLetters}
	if j == nil || !js.takesLetters(j, name) {
		local, err := js.get(fsyncJournal)
		if err != nil {
			return err
		}
		if j = local.Journal; !js.takesLetters(j, name) {
			return ErrMoving
		}
	}
	log := j.Topic(name)
	if log.Replicated() && js.Mesh != nil {
		log.SetCreated(js.LogStamp(name))
	}
	return log.Publish(batch)
}

// takesLetters reports whether a log of the dead-letter topic is neither hidden by a move nor deleted itself.
func (js *Journals) takesLetters(j *journal.Journal, name journal.Name) bool {
	log := j.Find(name)
	_, isDeleted := js.deleted(log)
	return markIn(j, name.Topic) == Shown && !isDeleted && (log == nil || !log.Stage().Hidden())
}
