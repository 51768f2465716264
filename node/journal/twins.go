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
			if share.has(first+uint64(i)) && !share.since.Follows(&batch[i]) {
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
	history := t.shareFrom(t.transferred)
	t.mu.Unlock()
	s := newTwinSearch(batch)
	if err := s.lookIn(history); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(batch), func(m message.Message) bool { return s.hasFound(&m) }), nil
}

// EachTwins calls visit with the messages that one of the other shares has too, batch by batch.
func (s Share) EachTwins(others []Share, visit func(Subset) error) error {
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
		var found Subset
		for i := range batch {
			if search.hasFound(&batch[i]) {
				found.add(batch[i], numbers[i])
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
