package policies

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// schedules holds the values of the setting schedule by topic. One that is off is "".
type schedules struct {
	mu sync.RWMutex

	// ofFile holds the schedules of this node's config file, by topic.
	ofFile map[string]string

	// ofMesh holds the schedules of the mesh's policies by topic, each with the time at which it was
	// set (timetable.WithStart). An entry overrides ofFile, even if it is empty.
	ofMesh map[string]string
}

// Schedule returns the schedule in force for a topic, or "". A schedule from a mesh policy ends in
// the time at which it was set, which timetable.CutStart splits off.
func (p *Store) Schedule(topic string) string {
	s := p.schedules
	s.mu.RLock()
	defer s.mu.RUnlock()
	if stored, has := s.ofMesh[topic]; has {
		return stored
	}
	return s.ofFile[topic]
}

// Scheduled returns the topics that may have a Schedule, some of them twice.
func (p *Store) Scheduled() []string {
	s := p.schedules
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(s.ofMesh)), maps.Keys(s.ofFile))
}

// set records the schedules of changed policies of the mesh, in their stored form.
func (s *schedules) set(changed map[string]policy.Policy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for pattern, p := range changed {
		switch stored, has := p[policy.ScheduleSetting]; {
		case !has:
			delete(s.ofMesh, pattern)
		case hasSchedule(meshRule(pattern, withoutStart(p))):
			s.ofMesh[pattern] = stored
		default:
			s.ofMesh[pattern] = ""
		}
	}
}

// setFile replaces the schedules of the config file.
func (s *schedules) setFile(rules []policy.Rule) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ofFile = map[string]string{}
	for _, rule := range rules {
		if hasSchedule(rule) {
			s.ofFile[rule.Pattern] = rule.Policy[policy.ScheduleSetting]
		}
	}
}

// withoutStart returns a stored mesh policy as its user wrote it, without the start time that
// Store.encode appends to a schedule. It does not modify p.
func withoutStart(p policy.Policy) policy.Policy {
	if stored, has := p[policy.ScheduleSetting]; has {
		p = maps.Clone(p)
		p[policy.ScheduleSetting], _ = timetable.CutStart(stored)
	}
	return p
}

// hasSchedule reports whether a rule sets a schedule that this release follows.
func hasSchedule(rule policy.Rule) bool { return policy.Rules{rule}.For(rule.Pattern).Schedule != "" }

// encode returns the text that the mesh stores for a pattern's new policy, or "" for an empty one.
// It appends to a schedule the time from which it runs: now, or the old time if the schedule is
// unchanged.
func (p *Store) encode(pattern string, settings policy.Policy) string {
	if len(settings) == 0 {
		return ""
	}
	text := settings[policy.ScheduleSetting]
	if _, err := timetable.Parse(text); err != nil { // there is none, or it is off
		return settings.Encode()
	}
	before, start := timetable.CutStart(p.Schedule(pattern))
	if before != text || start.IsZero() {
		start = p.o.Now()
	}
	settings = maps.Clone(settings)
	settings[policy.ScheduleSetting] = timetable.WithStart(text, start)
	return settings.Encode()
}

// scheduleNotes tells the user when the schedule that a change sets will fire. after holds the rules with the change.
func (pc *Changer) scheduleNotes(c policy.Change, after policy.Rules) []string {
	table, err := timetable.Parse(c.Set[policy.ScheduleSetting])
	if err != nil { // there is none, or it is off
		return nil
	}
	var ticks []string
	for at := pc.o.Now(); len(ticks) < 3; {
		at = table.Next(at)
		ticks = append(ticks, at.Format("Mon 2006-01-02 15:04:05 MST"))
	}
	notes := []string{"the next ticks are " + strings.Join(ticks, ", ")}
	if after.For(c.Pattern).NoAutoCreate && !pc.o.Registry.Known(c.Pattern, "") {
		notes = append(notes, fmt.Sprintf("auto-create is false, so ticks come only once the topic %s is created", c.Pattern))
	}
	return notes
}
