package queue

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// A topic with a retention policy keeps its messages after all channels have finished them. They can be read, and a channel can be
// moved back to them.

// ErrNotRetained means that a topic keeps no finished messages to read or deliver again.
var ErrNotRetained = errors.New("the topic keeps no finished messages: set a policy with retain or retain-bytes")

// Point is a position in the history of a topic. Moved counts the messages that a replay repeats or skips.
type (
	Point = journal.Point
	Moved = journal.Moved
)

// ErrPoint means that a text is not a valid Point.
var ErrPoint = journal.ErrPoint

// ParsePoint reads start, end, a duration before now, a time, or the id of a message.
func ParsePoint(text string, now time.Time) (Point, error) { return journal.ParsePoint(text, now) }

// retain makes the topic's journals keep finished messages as a policy says. A replicated journal keeps the retention that it has if this
// node's policy may be older, or is a matter of one node's config file and another node owns the journal.
func (t *Topic) retain(p *policy.Limits) {
	var own journal.Retention
	if p != nil {
		own = journal.Retention{Age: p.Retain, Bytes: p.RetainBytes, FromFile: p.RetainFromFile}
	}
	for _, s := range t.openedStreams() {
		r := own
		if s.Replicated() && t.options.PolicyVersion != nil {
			r.Version = t.options.PolicyVersion(t.name)
			recorded := s.Recorded()
			private := r.FromFile || recorded.FromFile && !r.Keeps()
			if recorded.Keeps() && (r.Version < recorded.Version || private && !t.options.journals.opened()[s.journal].own) {
				r = recorded
			}
		}
		s.Retain(r)
	}
}

// startPoint returns where a new channel begins if a policy says so.
func (t *Topic) startPoint(channel string) *Point {
	r := t.route.Load()
	if r.policy == nil || r.policy.NewChannelFrom == "" || !r.policy.Retains() || names.Ephemeral(channel) {
		return nil
	}
	p, err := ParsePoint(r.policy.NewChannelFrom, time.Now())
	known := slices.ContainsFunc(r.streams, func(s stream) bool { return slices.Contains(s.Channels(), channel) })
	if err != nil || p.End || known || len(r.streams) == 0 {
		return nil
	}
	return &p
}

// Replay moves the channel to a point in its topic's history: all messages published from there on are delivered, again if necessary.
// Older messages that the channel already holds stay. With preview it only reports the effect. It skips the journals in without and
// returns the names of the others, except those that another node now leads.
func (c *Channel) Replay(p Point, preview bool, without ...string) (all Moved, journals []string, err error) {
	if c.disk == nil {
		return all, nil, ErrNotRetained
	}
	c.moving.Lock()
	defer c.moving.Unlock()
	retained := len(without) > 0
	for _, cursor := range c.disk.cursors() {
		name := c.options.journals.nameOf(cursor)
		if slices.Contains(without, name) {
			continue
		}
		if cursor.Retains() || p.End {
			retained = true
			moved, err := c.moveCursor(cursor, p, preview)
			if errors.Is(err, journal.ErrLost) || c.options.journals.nameOf(cursor) == "" {
				continue
			}
			if err != nil {
				return all, journals, err
			}
			all.Again += moved.Again
			all.Skipped += moved.Skipped
		}
		if cursor.Topic() == c.topic {
			journals = append(journals, name)
		}
	}
	if !retained {
		return all, nil, ErrNotRetained
	}
	if p.End && len(without) == 0 {
		skipped, err := c.skipUnjournaled(preview)
		all.Skipped += skipped
		return all, journals, err
	}
	return all, journals, nil
}

// skipUnjournaled drops the waiting messages that no journal has, because they were published before the topic was durable, and returns
// how many there are.
func (c *Channel) skipUnjournaled(preview bool) (n int64, err error) {
	n = c.disk.Queue.Depth()
	if !preview {
		err = c.disk.Queue.Empty()
	}
	c.mu.Lock()
	defer c.unlock(0)
	older := map[message.ID]bool{}
	for _, m := range c.memory.peek(math.MaxInt, math.MaxInt) {
		if m.Origin != message.FromJournal {
			older[m.ID] = true
		}
	}
	n += int64(len(older))
	if !preview {
		c.takeWaiting(older)
		c.emptied.Add(uint64(n))
	}
	return n, err
}

func (c *Channel) moveCursor(cursor *journal.Cursor, p Point, preview bool) (Moved, error) {
	to, err := cursor.Find(p)
	if err != nil {
		return Moved{}, fmt.Errorf("find the place in the journal: %w", err)
	}
	moved := cursor.Preview(to)
	if preview {
		return moved, nil
	}
	cursor.Halt()
	c.mu.Lock()
	c.forgetCopies(cursor.Move(to))
	c.unlock(0)
	cursor.Resume()
	return moved, cursor.Flush()
}

// forgetCopies removes messages from the channel's memory that a journal delivers again, and returns them. c.mu is held.
func (c *Channel) forgetCopies(which map[message.ID]bool) []message.Message {
	copies := c.takeWaiting(which)
	for n := range c.inFlight.slots {
		if f := &c.inFlight.slots[n]; f.consumer != nil && which[f.message.ID] {
			copies = append(copies, f.message)
			c.inFlight.remove(uint32(n))
		}
	}
	for _, s := range c.consumers {
		s.roomChanged()
	}
	return copies
}

// PreviewNew is the preview of Replay for a channel that does not exist yet.
func (t *Topic) PreviewNew(p Point, without ...string) (all Moved, journals []string, err error) {
	retained := len(without) > 0
	for _, s := range t.openedStreams() {
		if slices.Contains(without, s.journal) {
			continue
		}
		if s.Retains() {
			retained = true
			from, err := s.Find(p)
			if err != nil {
				return all, journals, fmt.Errorf("find the place in the journal: %w", err)
			}
			all.Again += s.Count(from)
		}
		journals = append(journals, s.label())
	}
	if !retained {
		return all, nil, ErrNotRetained
	}
	return all, journals, nil
}

// Reading asks for a part of a topic's history.
type Reading struct {
	From, Until Point             // Until is exclusive
	Places      map[string]uint64 // next message number by journal; other journals begin at From
	Most        int               // messages
}

// Page holds a part of a topic's history from one journal.
type Page struct {
	Journal  string
	Messages []message.Message
	Numbers  []uint64 // of the messages
	Next     uint64   // number of the next message
	More     bool     // there are later messages
}

const (
	pageBytes = 4 << 20 // of bodies, after which a page ends

	// Disorder is by how much timestamps may differ from the order in which messages are stored.
	Disorder = time.Second
)

// History returns a page for each of the topic's journals, except those in without and those that another node now leads.
func (t *Topic) History(r Reading, without ...string) (pages []Page, err error) {
	retained := len(without) > 0
	for _, s := range t.openedStreams() {
		if slices.Contains(without, s.journal) {
			continue
		}
		retained = retained || s.Retains()
		p, err := s.read(&r)
		if !slices.Contains(t.openedStreams(), s) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read the history of topic %s: %w", t.name, err)
		}
		if len(p.Messages) > 0 && seeded.Sometimes(seeded.ForgetRetained, 2) {
			p.Messages, p.Numbers = p.Messages[1:], p.Numbers[1:]
		}
		pages = append(pages, p)
	}
	if !retained {
		return nil, ErrNotRetained
	}
	return pages, nil
}

func (s stream) read(r *Reading) (p Page, err error) {
	p.Journal = s.label()
	next, known := r.Places[p.Journal]
	if !known {
		if next, err = s.Find(r.From); err != nil {
			return p, err
		}
	}
	size := 0
	p.Next, err = s.History(next, func(number uint64, m *message.Message) bool {
		switch {
		case !r.Until.End && m.Timestamp > r.Until.Time+int64(Disorder) && !s.archive: // which may have older ones of another node
			return false
		case !r.Until.End && m.Timestamp >= r.Until.Time || r.From.ID == 0 && m.Timestamp < r.From.Time:
			return true
		case len(p.Messages) == r.Most || size > pageBytes:
			p.More = true
			return false
		}
		p.Messages, p.Numbers = append(p.Messages, *m), append(p.Numbers, number)
		size += len(m.Body)
		return true
	})
	return p, err
}
