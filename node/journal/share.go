package journal

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Share names the messages of a topic that a channel has yet to finish, at one moment.
type Share struct {
	topic    *Topic
	progress Progress
	end      uint64 // this one and the later ones had not been released
	since    Point  // twins before it do not count
}

func (s Share) has(number uint64) bool {
	return number < s.end && s.progress.FirstFrom(number) == number
}

// Share returns the cursor's share.
func (c *Cursor) Share() Share {
	c.topic.mu.Lock()
	progress, end := c.progress(), c.topic.released+1
	c.topic.mu.Unlock()
	return Share{topic: c.topic, progress: progress(), end: end}
}

// ShareFrom returns the messages that a cursor delivers if it moves to a number.
func (t *Topic) ShareFrom(to uint64) Share {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.shareFrom(to)
}

func (t *Topic) shareFrom(to uint64) Share {
	end := t.released + 1
	return Share{topic: t, progress: newProgress(min(max(to, t.oldest()), end), pendingSet{}, pendingSet{}), end: end}
}

// Since returns a share in which EachTwins finds no message that was published before a point.
func (s Share) Since(p Point) Share {
	s.since = p
	return s
}

// Subset holds some messages of a share, with their attempts there.
type Subset struct {
	Messages []message.Message
	numbers  []uint64 // rising
}

func (s *Subset) add(m message.Message, number uint64) {
	s.Messages = append(s.Messages, m)
	s.numbers = append(s.numbers, number)
}

// subsetBytes is the size of the messages that are read at once.
const subsetBytes = 4 << 20

// EachBefore calls visit with the messages that were published before a point, batch by batch.
func (s Share) EachBefore(p Point, visit func(Subset) error) error {
	if p.Time == 0 {
		return nil
	}
	_, stored := s.topic.view()
	unlikelyBytes := 0
	for _, r := range runsFrom(stored.all(), s.progress.FirstFrom(1)) {
		if r.oldest > p.Time+int64(time.Second) { // concurrent publishes may be stored out of order
			unlikelyBytes += r.length
			if unlikelyBytes > maxUnlikelyBytes {
				continue
			}
		}
		found, err := s.before(p, r)
		if err == nil && len(found.numbers) > 0 {
			err = visit(found)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// before is the part of EachBefore for one run.
func (s Share) before(p Point, r *run) (found Subset, _ error) {
	s.end = min(s.end, r.end)
	for next := r.first; ; {
		batch, numbers, err := s.read(next)
		if err != nil || len(batch) == 0 {
			return found, err
		}
		for i := range batch {
			if p.Follows(&batch[i]) {
				found.add(batch[i], numbers[i])
			}
		}
		next = numbers[len(numbers)-1] + 1
	}
}

// Skippable sorts messages into those that the share lacks, and those that wait in it for their first delivery. It leaves out the rest,
// which were delivered or are deferred.
func (s Share) Skippable(some Subset) (finished, unseen Subset) {
	now := s.topic.clock().Now()
	for i, number := range some.numbers {
		m := some.Messages[i]
		state, _ := s.progress.Lookup(number)
		switch {
		case !s.has(number):
			finished.add(m, number)
		case state.Attempts == 0 && m.Due <= now:
			unseen.add(m, number)
		}
	}
	return finished, unseen
}

// read returns the share's next messages from a number on, and none at the end.
func (s Share) read(next uint64) (all []message.Message, numbers []uint64, _ error) {
	for size := 0; size < subsetBytes && next < s.end; {
		first, batch, err := s.topic.read(s.progress.FirstFrom(next))
		if err != nil || len(batch) == 0 {
			return all, numbers, err
		}
		for i, m := range batch {
			number := first + uint64(i)
			if !s.has(number) {
				continue
			}
			u, _ := s.progress.Lookup(number)
			m.Attempts = max(m.Attempts, u.Attempts)
			all = append(all, m)
			numbers = append(numbers, number)
			size += messageOverhead + len(m.Body)
		}
		next = first + uint64(len(batch))
	}
	return all, numbers, nil
}

// Drop finishes messages of the cursor's share, and the others keep their turns. It returns the ids of those that the channel holds, and
// must forget. The caller has called Halt.
func (c *Cursor) Drop(some Subset) (held map[message.ID]bool, _ error) {
	if len(some.numbers) == 0 {
		return nil, nil
	}
	if err := c.passOver(slices.Max(some.numbers)+1, c.keepTurns); err != nil {
		return nil, err
	}
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	held = map[message.ID]bool{}
	var gone []change
	for i, number := range some.numbers {
		l := c.lent.get(some.Messages[i].ID)
		if l == nil || l.number != number {
			gone = append(gone, change{pending{number: number}, true})
			continue
		}
		held[l.id] = true
		c.noteOf(l, true)
		c.lent.remove(l)
	}
	c.dropReturned(gone)
	return held, nil
}
