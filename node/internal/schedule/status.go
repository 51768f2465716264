package schedule

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
)

// Status describes a schedule as one node sees it.
type Status struct {
	// Next is the time of the next tick, in the zone of its entry. It is zero if all entries are off.
	Next time.Time

	// Last is the time of the last tick that a present entry has published. It is zero if there is none, or without
	// LastKnown.
	Last time.Time

	// LastKnown is set if this node leads the topic's home, which alone remembers the last ticks.
	LastKnown bool

	// Err says why a tick that is due cannot be published, and Late for how long that has been so. The leader of the
	// topic's home reports it, or each permanent node if there can be no leader.
	Err  error
	Late time.Duration
}

// EntryStatus describes an entry of a schedule as one node sees it.
type EntryStatus struct {
	// Times and Body are the two parts of the entry. Body may be empty.
	Times, Body string

	Off bool

	// Next and Last are those of Status, for this entry alone.
	Next, Last time.Time
}

// Status describes the schedules of all topics, or that of one.
func (s *Scheduler) Status(only string) map[string]Status {
	topics := []string{only}
	if only == "" {
		topics = s.o.Policies.Scheduled()
	}
	all := map[string]Status{}
	for _, topic := range topics {
		entries, lastKnown := s.describe(topic)
		if entries == nil {
			continue
		}
		status := Status{LastKnown: lastKnown}
		status.Late, status.Err = s.failure(topic)
		for _, e := range entries {
			if !e.Off && (status.Next.IsZero() || e.Next.Before(status.Next)) {
				status.Next = e.Next
			}
			if e.Last.After(status.Last) {
				status.Last = e.Last
			}
		}
		all[topic] = status
	}
	return all
}

// Entries describes the entries of a topic's schedule. It returns nil if the topic has none.
func (s *Scheduler) Entries(topic string) []EntryStatus {
	entries, _ := s.describe(topic)
	return entries
}

func (s *Scheduler) describe(topic string) (entries []EntryStatus, lastKnown bool) {
	table, err := timetable.Parse(s.o.Policies.Schedule(topic))
	if err != nil { // it has none
		return nil, false
	}
	var p progress
	if _, home := s.ledHere(topic); home != (durable.Part{}) {
		p, lastKnown = parseProgress(home.TickNote()).withMarks(table), true
	}
	now := s.o.Clocks.Agreed()
	for _, e := range table.Entries {
		status := EntryStatus{Times: e.Times, Body: e.Body, Off: e.Off}
		if !e.Off {
			status.Next = e.Next(now)
		}
		if m, _ := p.markOf(e); m.last != 0 {
			status.Last = e.In(time.Unix(m.last, 0))
		}
		entries = append(entries, status)
	}
	return entries, lastKnown
}

// failure returns for how long a tick of a topic has not been published, and why. The error is nil while all is well.
func (s *Scheduler) failure(topic string) (time.Duration, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.jobs[topic]; j != nil && j.err != nil {
		return time.Since(j.failing), j.err
	}
	return 0, nil
}
