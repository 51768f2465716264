// Package traces keeps the whole texts of workers' errors, of which rows, filters and dead letters have
// only 256 bytes. The worker's node keeps the latest example of each different trace. No delivery
// depends on them, and they never travel with a message.
//
//	trace.go   cleans a text, and says which traces are the same
//	frames.go  which of their frames do not count for that
//	store.go   the bounds, and which channel gives way
//	sketch.go  which of its traces gives way
//	flood.go   which new traces need not be saved at once
//	file.go    saves them in the background
package traces

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// The limits, which docs/appendix/limits.md states.
const (
	// maxBytes limits the traces of a node, and memoryDivisor to a fraction of its memory as well.
	maxBytes      = 4 << 20
	memoryDivisor = 64

	// channelDivisor limits one channel to a fraction of that, so that its flood finds room without
	// taking any from others.
	channelDivisor = 4

	// maxPerChannel bounds the work for a new trace.
	maxPerChannel = 256

	// maxPerKind limits the traces that differ only in words, such as a customer's name.
	maxPerKind = 10

	// smallChannel is the size up to which channels count as equally large. Otherwise many old, short
	// traces could keep a long one out for good.
	smallChannel = 2 * MaxText
)

// Store holds the traces of all channels of a node.
type Store struct {
	// limit is in bytes.
	limit int

	// changed wakes the File for a change that must be saved soon.
	changed chan struct{}

	// mu guards the fields below. Channels take it with their own lock held, and no other lock follows it.
	mu sync.Mutex

	// channels has no entry without examples.
	channels map[api.QueueName]*channel

	// bytes is the sum over channels.
	bytes int

	version version
}

// version tells a File what has happened since it was saved. It leaves out ephemeral channels.
type version struct{ changes, deletes uint64 }

// channel holds the traces of one channel.
type channel struct {
	name api.QueueName

	// examples has the newest last.
	examples []*Example

	bytes int

	// flooded is the time of the last new trace that was like many others.
	flooded time.Time
}

func (c *channel) isSaved() bool {
	return !names.Ephemeral(c.name.Topic) && !names.Ephemeral(c.name.Channel)
}

// NewStore returns an empty Store for a node that may use memoryLimit bytes in all. 0 is no limit.
func NewStore(memoryLimit int64) *Store {
	s := &Store{limit: maxBytes, changed: make(chan struct{}, 1), channels: map[api.QueueName]*channel{}}
	if memoryLimit > 0 {
		s.limit = max(int(min(memoryLimit/memoryDivisor, maxBytes)), channelDivisor*smallChannel)
	}
	return s
}

// Add keeps an example in place of the previous one of its trace. It ignores one without text, and never
// waits for the disk.
func (s *Store) Add(name api.QueueName, e *Example) {
	if e.Text == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.channels[name]
	if c == nil {
		c = &channel{name: name}
		s.channels[name] = c
	}
	replaced := c.replacedBy(e)
	c.examples = append(c.examples, e)
	s.resize(c, e.bytes())
	if replaced != nil {
		s.remove(c, replaced) // this can wait for the next save, or one recurring error would keep the disk busy
	} else if c.isSaved() && !c.continuesFlood(e) { // so can a flood
		sleep.Signal(s.changed)
	}
	for len(c.examples) > maxPerChannel || c.bytes > s.limit/channelDivisor {
		s.remove(c, mostRedundant(c.examples))
	}
	for s.bytes > s.limit {
		largest := s.largest()
		s.remove(largest, mostRedundant(largest.examples))
	}
}

// replacedBy returns the example of the same trace, or else one of its kind if those are too many, or nil.
func (c *channel) replacedBy(e *Example) *Example {
	ofKind := make([]*Example, 0, maxPerKind+1)
	for _, old := range c.examples {
		if old.kind != e.kind {
			continue
		}
		if old.Fingerprint == e.Fingerprint {
			return old
		}
		ofKind = append(ofKind, old)
	}
	if len(ofKind) < maxPerKind {
		return nil
	}
	return mostRedundant(append(ofKind, e))
}

// largest returns the channel that must give way in a full Store. s.mu is held.
func (s *Store) largest() (largest *channel) {
	for _, c := range s.channels {
		if largest == nil || c.givesWayTo(largest) {
			largest = c
		}
	}
	return largest
}

func (c *channel) givesWayTo(other *channel) bool {
	bySize := cmp.Compare(max(other.bytes, smallChannel), max(c.bytes, smallChannel))
	return cmp.Or(bySize, c.examples[0].Time.Compare(other.examples[0].Time)) < 0
}

// remove drops an example. s.mu is held.
func (s *Store) remove(c *channel, e *Example) {
	s.resize(c, -e.bytes())
	i := slices.Index(c.examples, e)
	c.examples = slices.Delete(c.examples, i, i+1)
}

// resize accounts for a change of a channel's examples. s.mu is held.
func (s *Store) resize(c *channel, delta int) {
	c.bytes += delta
	s.bytes += delta
	if c.bytes == 0 {
		delete(s.channels, c.name)
	}
	if c.isSaved() {
		s.version.changes++
	}
}

// Forget drops the traces of a channel that is deleted.
func (s *Store) Forget(name api.QueueName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.channels[name]
	if c == nil {
		return
	}
	s.resize(c, -c.bytes)
	if c.isSaved() {
		s.version.deletes++
		sleep.Signal(s.changed)
	}
}

// Of returns the traces of a channel, the newest first.
func (s *Store) Of(name api.QueueName) []api.Trace {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.channels[name]; c != nil {
		return c.traces()
	}
	return []api.Trace{}
}

func (c *channel) traces() (all []api.Trace) {
	for _, e := range slices.Backward(c.examples) {
		all = append(all, e.Trace)
	}
	return all
}
