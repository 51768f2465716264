package queue

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unique"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Letter says where a dead letter comes from. The message itself has no room for it: consumers get the body as it was published.
type Letter struct {
	ID             message.ID // of the copy in the dead-letter topic
	Topic, Channel string     // where it reached max-attempts
	Attempts       uint16
	After          Outcome    // of the last delivery: Requeued or TimedOut
	Published      int64      // of the original, in Unix nanoseconds
	Died           int64      // also the timestamp of the copy, unless that was refused at first
	Original       message.ID // 0 if the letter's record lacks it
}

// FormatLetters returns a line for each letter, for the file and for other nodes. Later releases may add fields at the end.
func FormatLetters(all []Letter) (text []byte) {
	for _, l := range all {
		text = fmt.Appendf(text, "%s %s %s %d %d %d %d %s\n", l.ID, l.Topic, l.Channel, l.Attempts, l.Published, l.Died, l.After, l.Original)
	}
	return text
}

// ParseLetters reverses FormatLetters. It leaves out lines that are damaged, such as one that a crash cut off.
func ParseLetters(text []byte) (all []Letter) {
	for line := range strings.Lines(string(text)) {
		if l, ok := parseLetter(strings.Fields(line)); ok && strings.HasSuffix(line, "\n") {
			all = append(all, l)
		}
	}
	return all
}

func parseLetter(fields []string) (l Letter, ok bool) {
	if len(fields) < 7 {
		return l, false
	}
	l.ID, ok = message.ParseID([]byte(fields[0]))
	number := func(i int) int64 {
		n, err := strconv.ParseInt(fields[i], 10, 64)
		ok = ok && err == nil
		return n
	}
	l.Topic, l.Channel = unique.Make(fields[1]).Value(), unique.Make(fields[2]).Value() // so that no letter keeps the whole text in memory
	l.Attempts, l.Published, l.Died, l.After = uint16(number(3)), number(4), number(5), Outcome(number(6))
	if len(fields) > 7 {
		l.Original, _ = message.ParseID([]byte(fields[7]))
	}
	return l, ok && names.ValidTopic(l.Topic) && names.ValidChannel(l.Channel)
}

// lettersKept is the number of letters that remain after a cleanup, which happens when there are a quarter more.
const lettersKept = 250_000

// letters is a record of dead letters: in memory, and in a file with a line for each.
type letters struct {
	disk files.Volume
	file string
	log  *slog.Logger
	kept int

	writing sync.Mutex // held while the maps and the file change; above mu; guards torn
	torn    bool       // the file may end within a line, which the next one must not continue

	mu    sync.Mutex // held while the maps change, and for reading them without writing
	byID  map[message.ID]Letter
	twins map[message.ID][]Letter // further ones with an id, of nodes that were given the same node id
}

func newLetters(disk files.System, file string, log *slog.Logger) *letters {
	return &letters{
		disk: files.On(disk), file: file, log: log, kept: lettersKept, byID: map[message.ID]Letter{}, twins: map[message.ID][]Letter{},
	}
}

// load reads the file.
func (l *letters) load() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	b, err := l.disk.ReadAround(l.file)
	if errors.Is(err, files.ErrBadSector) { // it costs the origins that it had, and must not fail the next append
		err = l.disk.Replace(l.file, b)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read dead letters: %w", err)
	}
	l.remember(ParseLetters(b))
	l.torn = len(b) > 0 && b[len(b)-1] != '\n'
	return nil
}

func (l *letters) get(id message.ID) []Letter {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, known := l.byID[id]
	if !known {
		return nil
	}
	return append([]Letter{first}, l.twins[id]...)
}

// remember adds letters to memory, and returns those that are new. l.writing is held.
func (l *letters) remember(batch []Letter) (added []Letter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, one := range batch {
		switch first, known := l.byID[one.ID]; {
		case !known:
			l.byID[one.ID] = one
		case one.Died != first.Died && !slices.Contains(l.twins[one.ID], one):
			l.twins[one.ID] = append(l.twins[one.ID], one)
		default:
			continue
		}
		added = append(added, one)
	}
	return added
}

// add records letters, through a power cut if synced is set. If they cannot be written it is logged: the messages are safe, only their
// origin may be forgotten.
func (l *letters) add(batch []Letter, synced bool) {
	l.writing.Lock()
	defer l.writing.Unlock()
	var err error
	switch added := l.remember(batch); {
	case len(added) == 0:
		return
	case l.torn || len(l.byID) > l.kept+l.kept/4:
		err = l.disk.Replace(l.file, FormatLetters(l.forgetOldest()))
	default:
		if err = l.disk.Append(l.file, FormatLetters(added)); err == nil && synced {
			err = l.disk.Sync(l.file)
		}
	}
	if l.torn = err != nil; l.torn {
		l.log.Error("failed to record the origin of dead letters", "err", err)
	}
}

// forgetOldest returns the letters that remain. l.writing is held.
func (l *letters) forgetOldest() []Letter {
	all := slices.SortedFunc(maps.Values(l.byID), func(a, b Letter) int { return cmp.Compare(a.ID, b.ID) }) // ids rise with time
	old := max(len(all)-l.kept, 0)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, one := range all[:old] {
		delete(l.byID, one.ID)
		delete(l.twins, one.ID)
	}
	for _, one := range all[old:] {
		all = append(all, l.twins[one.ID]...)
	}
	return all[old:]
}

// Letters returns the origins that this node knows of dead letters with an id.
func (b *Broker) Letters(id message.ID) []Letter {
	return append(b.letters.get(id), b.othersLetters.get(id)...)
}

// LetterAt returns where a dead letter comes from, if this node knows. Its timestamp tells it from others with its id.
func (b *Broker) LetterAt(id message.ID, timestamp int64) (Letter, bool) {
	all := b.Letters(id)
	if len(all) == 0 {
		return Letter{}, false
	}
	exact := slices.IndexFunc(all, func(l Letter) bool { return l.Died == timestamp })
	return all[max(exact, 0)], true
}

// Letter is LetterAt for a caller that has only the id.
func (b *Broker) Letter(id message.ID) (Letter, bool) { return b.LetterAt(id, 0) }

// RecordLetters gives ids to the dead letters of a batch, unless they have some, and records their origin. That comes before they are
// stored, so that no crash leaves a letter without it.
func (b *Broker) RecordLetters(a Again) {
	if len(a.Letters) == 0 {
		return
	}
	now := b.Clock().Now()
	b.ids.Number(a.Messages, now)
	for i := range a.Letters {
		l, m := &a.Letters[i], &a.Messages[i]
		if l.ID == 0 {
			l.ID, l.Died, m.Timestamp = m.ID, now, now
		}
		m.ID = l.ID
	}
	p := b.options.policy(a.Topic)
	b.letters.add(a.Letters, p != nil && p.Safety() >= policy.Safety(policy.Synced))
}

// LearnLetters records the origins of other nodes' dead letters, which may come here. They have a record of their own, so that they do not
// displace this node's.
func (b *Broker) LearnLetters(all []Letter) { b.othersLetters.add(all, false) }

// WithoutOrigin returns the ids of up to n waiting messages of a channel or, without one, of the topic queue, whose origin this node does
// not know.
func (b *Broker) WithoutOrigin(t *Topic, c *Channel, n int) (ids []message.ID) {
	q := &t.queue.contents
	if c != nil {
		q = &c.contents
	}
	for m := range q.each(everything).readable {
		if len(ids) >= n {
			break
		}
		if _, known := b.Letter(m.ID); !known {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// sendBack returns dead letters of a queue to the channels they came from. The other channels of those topics do not get them again.
func (b *Broker) sendBack(q *contents, batch []message.Message) error {
	type origin struct{ topic, channel string }
	back := map[origin][]message.Message{}
	for _, m := range batch {
		one, known := b.LetterAt(m.ID, m.Timestamp)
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
