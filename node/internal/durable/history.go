package durable

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Reading asks for a part of a topic's history.
type Reading struct {
	// From and Until limit the part to read. Until itself is excluded.
	From, Until journal.Point

	// Places holds the sequence number at which to continue, by Page.Journal. Other journals begin at From.
	Places map[string]uint64

	// Most limits the messages in a page.
	Most int
}

// Page holds a part of a topic's history from one journal.
type Page struct {
	// Journal labels the stream: it is the journal's name, with a suffix for an archive or a moved log.
	Journal string

	Messages []message.Message

	// Numbers holds the sequence number of each of Messages.
	Numbers []uint64

	// Next is the sequence number at which the next page begins.
	Next uint64

	// More is set if the page was full before the end of the wanted part.
	More bool
}

const (
	// pageBytes is the size of the bodies after which a page ends.
	pageBytes = 4 << 20

	// Disorder is by how much timestamps may differ from the order in which messages are stored.
	Disorder = time.Second
)

// History returns a page of retained and unfinished messages from each of the topic's journals, except those in without
// and those that another node now leads. It returns ErrNotRetained if none retains messages and without is empty.
func (t *Topic) History(r Reading, without ...string) (pages []Page, err error) {
	retained := len(without) > 0
	for _, s := range t.streams() {
		if slices.Contains(without, s.journal.name) {
			continue
		}
		retained = retained || s.stored.Retains()
		p, err := s.read(&r)
		if !slices.Contains(t.streams(), s) { // the topic lost the stream during the read, so its page and error do not count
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
	if err := t.CheckShown(); err != nil {
		return nil, err
	}
	if !retained {
		return nil, ErrNotRetained
	}
	return pages, nil
}

// read returns the next page of the stream's history within the reading's time range. Timestamps are only roughly in
// order, so it reads somewhat beyond the end of the range.
func (s *stream) read(r *Reading) (p Page, err error) {
	p.Journal = s.label()
	next, known := r.Places[p.Journal]
	if !known {
		if next, err = s.stored.Find(r.From); err != nil {
			return p, err
		}
	}
	size := 0
	laterFrom := sync.OnceValue(func() uint64 { return s.stored.LaterFrom(r.Until.Time) })
	p.Next, err = s.stored.History(next, func(number uint64, m *message.Message) bool {
		tooEarly := r.From.ID == 0 && m.Timestamp < r.From.Time
		tooLate := !r.Until.End && m.Timestamp >= r.Until.Time
		farTooLate := !r.Until.End && m.Timestamp > r.Until.Time+int64(Disorder)
		unordered := s.kind == archive // each drain appends another node's history, which may be older
		switch {
		case farTooLate && !unordered:
			return number < laterFrom() // go on only if older messages may follow, because a clock was set back
		case tooLate, tooEarly, unordered && r.From.Follows(m):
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

// label names the stream among those of its topic.
func (s *stream) label() string {
	if s.move != "" {
		return s.journal.name + journal.MoveMark + s.move
	}
	if s.kind == archive {
		return s.journal.name + journal.ArchiveMark
	}
	return s.journal.name
}

// IsLocal reports whether a journal name or stream label stands for a local journal, which is not replicated.
func IsLocal(label string) bool {
	label, _, _ = strings.Cut(label, journal.MoveMark)
	_, local := localJournals[strings.TrimSuffix(label, journal.ArchiveMark)]
	return local
}
