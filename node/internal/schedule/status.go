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
	all, now := map[string]Status{}, s.o.Clocks.Agreed()
	for _, topic := range topics {
		stored := s.o.Policies.Schedule(topic)
		table, err := timetable.Parse(stored)
		if err != nil { // it has none
			continue
		}
		status, hasNext := s.statusOfJob(topic, stored, now)
		if !hasNext {
			status.Next = table.Next(now)
		}
		var p progress
		p, status.LastKnown = s.progressOf(topic, table)
		for _, e := range table.Entries {
			if last := p.lastOf(e); last.After(status.Last) {
				status.Last = last
			}
		}
		all[topic] = status
	}
	return all
}

// statusOfJob returns what the job of a topic knows. That includes Next if it is current, which saves each scrape of
// the metrics from working out a tick of every entry in the mesh.
func (s *Scheduler) statusOfJob(topic, stored string, now time.Time) (status Status, hasNext bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.jobs[topic]
	if j == nil {
		return Status{}, false
	}
	if j.err != nil {
		status.Err, status.Late = j.err, time.Since(j.failing)
	}
	status.Next = j.next
	return status, j.stored == stored && !j.isDue(now) && !now.Before(j.visited)
}

// Entries describes the entries of a topic's schedule. It returns nil if the topic has none.
func (s *Scheduler) Entries(topic string) (all []EntryStatus) {
	table, err := timetable.Parse(s.o.Policies.Schedule(topic))
	if err != nil {
		return nil
	}
	p, _ := s.progressOf(topic, table)
	for _, e := range table.Entries {
		status := EntryStatus{Times: e.Times, Body: e.Body, Off: e.Off, Last: p.lastOf(e)}
		if !e.Off {
			status.Next = e.Next(s.o.Clocks.Agreed())
		}
		all = append(all, status)
	}
	return all
}

// progressOf returns what the home of a topic remembers, if this node leads that.
func (s *Scheduler) progressOf(topic string, table *timetable.Table) (_ progress, leads bool) {
	_, home := s.ledHere(topic)
	if home == (durable.Part{}) {
		return progress{}, false
	}
	return parseProgress(home.TickNote()).withMarks(table), true
}
