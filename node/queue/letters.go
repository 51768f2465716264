package queue

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Letter says where a dead letter comes from. The message itself has no room for it: consumers get the body as it was published.
type Letter struct {
	ID             message.ID // of the copy in the dead-letter topic
	Topic, Channel string     // where it reached max-attempts
	Attempts       uint16
	Published      int64 // of the original, in Unix nanoseconds
	Died           int64
	After          Outcome // of the last delivery: Requeued or TimedOut
}

// lettersKept is the number of letters that remain after a cleanup, which happens at twice that number.
const lettersKept = 50_000

// letters is the node's record of its dead letters: in memory, and in a file with a line for each.
type letters struct {
	file string
	log  *slog.Logger

	mu   sync.Mutex
	byID map[message.ID]Letter
	torn bool // the file ends within a line, which the next one must not continue
}

const letterLine = "%s %s %s %d %d %d %d\n"

// load reads the file. It leaves out lines that are damaged, such as one that a crash cut off.
func (l *letters) load() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	b, err := os.ReadFile(l.file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read dead letters: %w", err)
	}
	for line := range bytes.Lines(b) {
		var one Letter
		var id string
		_, err := fmt.Sscanf(string(line), letterLine, &id, &one.Topic, &one.Channel, &one.Attempts, &one.Published, &one.Died, &one.After)
		if parsed, ok := message.ParseID([]byte(id)); ok && err == nil {
			one.ID = parsed
			l.byID[parsed] = one
		}
	}
	l.torn = len(b) > 0 && b[len(b)-1] != '\n'
	return nil
}

// add remembers letters. If they cannot be written it is logged: the messages are safe, only their origin may be forgotten.
func (l *letters) add(batch []Letter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, one := range batch {
		l.byID[one.ID] = one
	}
	if err := l.write(batch); err != nil {
		l.log.Error("failed to record the origin of dead letters", "err", err)
	}
}

// write appends letters. If there are too many, it forgets the oldest and replaces the file.
func (l *letters) write(batch []Letter) error {
	save := files.Append
	if l.torn || len(l.byID) > 2*lettersKept {
		save, batch = files.Replace, nil
		ids := slices.Sorted(maps.Keys(l.byID)) // ids rise with time
		for i, id := range ids {
			if i < len(ids)-lettersKept {
				delete(l.byID, id)
			} else {
				batch = append(batch, l.byID[id])
			}
		}
	}
	var text bytes.Buffer
	for _, one := range batch {
		fmt.Fprintf(&text, letterLine, one.ID, one.Topic, one.Channel, one.Attempts, one.Published, one.Died, one.After)
	}
	err := save(l.file, text.Bytes())
	l.torn = l.torn && err != nil
	return err
}

// AddLetters records where dead letters come from that another node has published.
func (b *Broker) AddLetters(batch []Letter) {
	if len(batch) > 0 {
		b.letters.add(batch)
	}
}

// Letter returns where a dead letter comes from, if this node knows.
func (b *Broker) Letter(id message.ID) (Letter, bool) {
	b.letters.mu.Lock()
	defer b.letters.mu.Unlock()
	one, ok := b.letters.byID[id]
	return one, ok
}

// sendBack returns dead letters of a queue to the channels they came from. The other channels of those topics do not get them again.
func (b *Broker) sendBack(q *waitingQueue, batch []message.Message) error {
	type origin struct{ topic, channel string }
	back := map[origin][]message.Message{}
	for _, m := range batch {
		one, known := b.Letter(m.ID)
		if !known {
			return fmt.Errorf("the origin of message %s is not known", m.ID)
		}
		to := origin{one.Topic, one.Channel}
		back[to] = append(back[to], m)
	}
	for to, messages := range back {
		if err := q.republish(to.topic, to.channel, messages); err != nil {
			return err
		}
	}
	return nil
}
