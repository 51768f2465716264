package spool

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Selection reads some messages of Delays, batch by batch. It skips those that leave meanwhile.
type Selection struct {
	delays *Delays

	// rest holds the selected messages that have not been read yet.
	rest []*delay
}

// Select chooses up to limit messages without reading the disk. wants gets them without their bodies.
func (d *Delays) Select(wants func(*message.Message) bool, limit int) *Selection {
	d.q.mu.Lock()
	defer d.q.mu.Unlock()
	s := &Selection{delays: d}
	var m message.Message
	for _, f := range d.store.all {
		before := len(s.rest)
		for e := range f.entries {
			if len(s.rest) >= limit {
				break
			}
			if m = e.header(); wants(&m) {
				s.rest = append(s.rest, e)
			}
		}
		if f.unsorted {
			slices.SortFunc(s.rest[before:], soonestFirst)
		}
	}
	return s
}

// Len returns how many messages have not been read.
func (s *Selection) Len() int { return len(s.rest) }

// KeepSoonest reduces the selection to the n messages that are due first, in that order.
func (s *Selection) KeepSoonest(n int) {
	slices.SortFunc(s.rest, soonestFirst)
	s.rest = s.rest[:min(n, len(s.rest))]
}

// Scan returns copies of the next messages, and none at the end.
func (s *Selection) Scan() ([]message.Message, error) {
	batch, _, err := s.next(pullBatch, pullBytes)
	return batch, err
}

// Peek is like Queue.Peek for the next messages. The caller has called Hold.
func (s *Selection) Peek(n, maxBytes int) (batch []message.Message, remove func() error, err error) {
	q := s.delays.q
	batch, entries, err := s.next(n, maxBytes)
	q.report(invariants.Unspooled, batch)
	return batch, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := q.markUsed(); err != nil {
			return err
		}
		s.delays.remove(entries)
		return nil
	}, err
}

func (s *Selection) next(n, maxBytes int) (batch []message.Message, entries []*delay, err error) {
	q := s.delays.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		batch, entries, s.rest, err = s.delays.read(s.rest, n, maxBytes)
	}
	return batch, entries, err
}
