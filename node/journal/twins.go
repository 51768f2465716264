package journal

import (
	"math"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// An unfinished message that comes from another journal is stored apart from its place in the history. Such twins have the same id, time
// and body. This file finds them, so that a channel gets only one.

// twinKey is equal for twins. Stock nsqds may give two messages one id and, by a coarse clock, one time.
type twinKey struct {
	id        message.ID
	published int64
	body      string
}

func twinKeyOf(m *message.Message) twinKey { return twinKey{m.ID, m.Timestamp, m.Body} }

// idRange holds the lowest and the highest id of some messages.
type idRange struct{ lowest, highest message.ID }

var noIDs = idRange{lowest: math.MaxUint64}

func (r idRange) with(id message.ID) idRange { return idRange{min(r.lowest, id), max(r.highest, id)} }

func (r idRange) overlaps(other idRange) bool {
	return r.lowest <= other.highest && other.lowest <= r.highest
}

// twinSearch holds messages whose twins have not been found yet.
type twinSearch struct {
	missing        map[twinKey]bool
	ids            idRange
	oldest, newest int64
	unlikelyBytes  int // that it has read
}

// maxUnlikelyBytes limits what one search reads of runs that begin after all its messages. Few of those have an older message further on.
const maxUnlikelyBytes = 64 << 20

func newTwinSearch(batch []message.Message) *twinSearch {
	s := &twinSearch{missing: make(map[twinKey]bool, len(batch)), ids: noIDs, oldest: math.MaxInt64}
	for i := range batch {
		s.missing[twinKeyOf(&batch[i])] = true
		s.ids = s.ids.with(batch[i].ID)
		s.oldest, s.newest = min(s.oldest, batch[i].Timestamp), max(s.newest, batch[i].Timestamp)
	}
	return s
}

func (s *twinSearch) hasFound(m *message.Message) bool { return !s.missing[twinKeyOf(m)] }

// lookIn searches the messages of a share.
func (s *twinSearch) lookIn(share Share) error {
	_, stored := share.topic.view()
	for _, r := range runsFrom(stored.all(), share.progress.FirstFrom(1)) {
		if len(s.missing) == 0 {
			break
		}
		ids := r.ids.Load()
		if r.newest != 0 && r.newest < s.oldest || ids != nil && !ids.overlaps(s.ids) {
			continue
		}
		if ids == nil && r.oldest > s.newest {
			s.unlikelyBytes += r.length
			if s.unlikelyBytes > maxUnlikelyBytes {
				continue
			}
		}
		if err := s.lookInRun(share, r); err != nil {
			return err
		}
	}
	return nil
}

func (s *twinSearch) lookInRun(share Share, r *run) error {
	ids := noIDs
	for next := r.first; next < r.end; {
		first, batch, err := share.topic.read(next)
		if err != nil || len(batch) == 0 {
			return err
		}
		for i := range batch {
			ids = ids.with(batch[i].ID)
			if share.has(first + uint64(i)) {
				delete(s.missing, twinKeyOf(&batch[i]))
			}
		}
		next = first + uint64(len(batch))
	}
	r.ids.Store(&ids)
	return nil
}

// WithoutRetained returns those messages of a batch that are not in the topic's history.
func (t *Topic) WithoutRetained(batch []message.Message) ([]message.Message, error) {
	t.mu.Lock()
	history := Share{t, newProgress(max(t.oldest(), t.transferred), pendingSet{}, pendingSet{}), t.released + 1}
	t.mu.Unlock()
	s := newTwinSearch(batch)
	if err := s.lookIn(history); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(batch), func(m message.Message) bool { return s.hasFound(&m) }), nil
}

// Share names the messages of a topic that a channel has yet to finish, at one moment.
type Share struct {
	topic    *Topic
	progress Progress
	end      uint64 // this one and the later ones had not been released
}

func (s Share) has(number uint64) bool {
	return number < s.end && s.progress.FirstFrom(number) == number
}

// Share returns the cursor's share.
func (c *Cursor) Share() Share {
	c.topic.mu.Lock()
	progress, end := c.progress(), c.topic.released+1
	c.topic.mu.Unlock()
	return Share{c.topic, progress(), end}
}

// ShareFrom returns the messages that the cursor delivers anew if it moves to a number.
func (c *Cursor) ShareFrom(to uint64) Share {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	return Share{c.topic, newProgress(c.clamp(to), pendingSet{}, pendingSet{}), c.topic.released + 1}
}

// Twins are some messages of a share, with their attempts there.
type Twins struct {
	Messages []message.Message
	numbers  []uint64 // rising
}

// twinBytes is the size of the messages that are compared at once.
const twinBytes = 4 << 20

// EachTwins calls visit with the messages that one of the other shares has too, batch by batch.
func (s Share) EachTwins(others []Share, visit func(Twins) error) error {
	for next := uint64(1); len(others) > 0; {
		batch, numbers, err := s.read(next)
		if err != nil || len(batch) == 0 {
			return err
		}
		next = numbers[len(numbers)-1] + 1
		search := newTwinSearch(batch)
		for _, other := range others {
			if err := search.lookIn(other); err != nil {
				return err
			}
		}
		var found Twins
		for i := range batch {
			if search.hasFound(&batch[i]) {
				found.Messages = append(found.Messages, batch[i])
				found.numbers = append(found.numbers, numbers[i])
			}
		}
		if len(found.numbers) == 0 {
			continue
		}
		if err := visit(found); err != nil {
			return err
		}
	}
	return nil
}

// read returns the share's next messages from a number on, and none at the end.
func (s Share) read(next uint64) (all []message.Message, numbers []uint64, _ error) {
	for size := 0; size < twinBytes && next < s.end; {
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
func (c *Cursor) Drop(twins Twins) (held map[message.ID]bool, _ error) {
	if err := c.passOver(slices.Max(twins.numbers)+1, c.keepTurns); err != nil {
		return nil, err
	}
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	held = map[message.ID]bool{}
	var gone []change
	for i, number := range twins.numbers {
		l := c.lent.get(twins.Messages[i].ID)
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
