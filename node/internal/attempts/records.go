package attempts

import (
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Role says what a node had to do with a delivery. Its values travel between nodes.
type Role uint8

// The roles, from the nearest to the worker.
const (
	Direct  Role = iota // the worker was connected to this node
	Source              // this node relayed the message to the worker's node
	Adopted             // this node took the delivery over from a previous leader, and does not know when it began
)

// Disconnected is the Error of a delivery whose worker, or that worker's node, is gone without a word.
const Disconnected = "the consumer disconnected"

// Ending says who had a delivery, and what became of it.
type Ending struct {
	// Outcome is one of those of api.Attempt.
	Outcome string `json:"outcome"`

	Role Role `json:"role,omitempty"`

	// Worker names the worker's connection.
	Worker string `json:"worker,omitempty"`

	// IsStandIn is set if the worker is not known, so that Worker only says "a consumer on another
	// node" or the like.
	IsStandIn bool `json:"stand_in,omitempty"`

	// IsOverHTTP is set if the worker polls over HTTP. Only its own node knows that.
	IsOverHTTP bool `json:"http,omitempty"`

	// NodeID is the id of the worker's node. Only a Source sets it.
	NodeID string `json:"node_id,omitempty"`

	// Error is the handler's error, or the node's explanation. It may be empty.
	Error string `json:"error,omitempty"`

	// ListedAs is the reason under which the channel lists the delivery among its errors, or empty if
	// it does not.
	ListedAs string `json:"-"`

	// Alias is the id that the worker saw if that was not the message's own, and otherwise 0.
	Alias message.ID `json:"-"`
}

// Report is one node's account of one delivery. It travels between nodes, whose clocks may differ, so
// it has durations in place of times.
type Report struct {
	Ending

	ID message.ID `json:"id"`

	// Published is the message's timestamp, which tells it from others with its id.
	Published int64 `json:"published"`

	// Attempt is the number of the delivery as its worker saw it, from 1.
	Attempt uint16 `json:"attempt"`

	// Age is the time since the delivery began.
	Age time.Duration `json:"age"`

	// Took is for how long the worker had the message, or has had it so far.
	Took time.Duration `json:"took"`

	// IsInFlight is set if the delivery has yet to end at this node. Its worker may be gone all the same.
	IsInFlight bool `json:"in_flight,omitempty"`
}

// Reach says for how long a node has forgotten no record. It travels between nodes.
type Reach struct {
	// Failures also covers the retries.
	Failures time.Duration `json:"failures"`

	// FirstSuccesses is for messages that were finished at their first attempt.
	FirstSuccesses time.Duration `json:"first_successes"`
}

// Records holds the records of one channel. Its times of type int64 are in nanoseconds, on any
// monotonic clock that the channel chooses. Its methods may be called from several goroutines.
type Records struct {
	log    *Log
	series [classes]series
}

// NewRecords returns the records for a channel, which must call Forget when it ends.
func (l *Log) NewRecords() *Records { return &Records{log: l} }

// Add records a delivery that ends now. It keeps the report's texts, so those must be short.
func (r *Records) Add(report *Report, now int64) {
	l := label{Ending: report.Ending}
	if l.ListedAs != "" {
		l.kind = kindOf(l.Error)
	}
	e := entry{
		id: report.ID, published: report.Published, attempt: report.Attempt, began: now - int64(report.Age), ended: now,
		abandonedMs: uint32((report.Age - report.Took).Milliseconds()),
	}
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	r.add(r.classOf(report), &l, []entry{e})
}

// classOf returns the pool for a report. log.mu is held.
func (r *Records) classOf(report *Report) class {
	isFirst := report.Attempt <= 1 && r.series[repeats].postponed[report.ID] == 0
	switch {
	case report.Outcome == api.AttemptFinished && isFirst:
		return firstSuccesses
	case report.Outcome == api.AttemptFinished, report.Outcome == api.AttemptPostponed:
		return repeats
	}
	return failures
}

// add appends records to the series of a class. log.mu is held.
func (r *Records) add(c class, l *label, entries []entry) {
	r.series[c].add(&r.log.pools[c], l, entries)
}

// WasPostponed reports whether a message's first attempt is on record as postponed. r may be nil.
func (r *Records) WasPostponed(id message.ID) bool {
	if r == nil {
		return false
	}
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	return r.series[repeats].postponed[id] > 0
}

// Successes collects the deliveries that one worker finishes together, so that they take the Log's
// lock once.
type Successes struct{ first, retries []entry }

var unusedSuccesses = sync.Pool{New: func() any { return new(Successes) }}

// NewSuccesses returns an empty collection, for Records.AddSuccesses.
func NewSuccesses() *Successes { return unusedSuccesses.Get().(*Successes) }

// Add adds the latest delivery of a message.
func (s *Successes) Add(m *message.Message, began, ended int64) {
	list := &s.first
	if m.Attempts > 1 {
		list = &s.retries
	}
	*list = append(*list, entry{})
	e := &(*list)[len(*list)-1] // filled in place, because a copy would stall on the narrow fields
	e.id, e.published, e.attempt = m.ID, m.Timestamp, m.Attempts
	e.began, e.ended = began, ended
}

// AddSuccesses records deliveries that have one ending. It leaves first successes out unless withFirst
// is set; one after a postponement is no first. The caller must not use s afterwards.
func (r *Records) AddSuccesses(s *Successes, ending Ending, withFirst bool) {
	l := label{Ending: ending}
	r.log.mu.Lock()
	if postponed := r.series[repeats].postponed; postponed != nil {
		s.first = slices.DeleteFunc(s.first, func(e entry) bool {
			isRepeat := postponed[e.id] > 0
			if isRepeat {
				s.retries = append(s.retries, e)
			}
			return isRepeat
		})
	}
	if withFirst {
		r.add(firstSuccesses, &l, s.first)
	}
	r.add(repeats, &l, s.retries)
	r.log.mu.Unlock()
	s.first, s.retries = s.first[:0], s.retries[:0]
	unusedSuccesses.Put(s)
}

// Find returns the latest MaxPerMessage records of each of the sorted ids, of each class, in no order.
// It shortens reach to the time for which this channel has forgotten none. r may be nil.
func (r *Records) Find(ids []message.ID, now int64, reach *Reach) (found []Report) {
	if r == nil {
		return nil
	}
	for c := range classes {
		span := &reach.Failures
		if c == firstSuccesses {
			span = &reach.FirstSuccesses
		}
		r.log.mu.Lock()
		s := &r.series[c]
		found = s.find(ids, now, found)
		if s.completeFrom != 0 {
			*span = min(*span, time.Duration(max(now-s.completeFrom, 0)))
		}
		r.log.mu.Unlock()
	}
	return found
}

// find appends the latest MaxPerMessage records of each of the sorted ids to found.
func (s *series) find(ids []message.ID, now int64, found []Report) []Report {
	var blocks []*block
	for b := s.oldest; b != nil; b = b.next {
		blocks = append(blocks, b)
	}
	counts := map[message.ID]int{}
	for _, b := range slices.Backward(blocks) {
		for _, e := range slices.Backward(b.entries) {
			if _, isWanted := slices.BinarySearch(ids, e.id); !isWanted || counts[e.id] == MaxPerMessage {
				continue
			}
			counts[e.id]++
			found = append(found, Report{
				Ending: b.labels[e.label].Ending, ID: e.id, Published: e.published, Attempt: e.attempt,
				Age:  time.Duration(now - e.began),
				Took: time.Duration(e.ended-e.began) - time.Duration(e.abandonedMs)*time.Millisecond,
			})
		}
	}
	return found
}

// Forget drops all records, and frees their memory. r may be nil.
func (r *Records) Forget() {
	if r == nil {
		return
	}
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	for c := range classes {
		s := &r.series[c]
		r.log.pools[c].resize(s, -s.bytes)
		*s = series{}
	}
}
