package policies

import (
	"fmt"
	"maps"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Schedules returns the schedule in force for each topic that has one. Those of the mesh are in the form of
// timetable.WithStart. The caller must not change the map.
func (p *Store) Schedules() map[string]string { return *p.schedules.Load() }

// takeSchedules returns the result of Schedules for rules as they are stored, and removes the starts from their values.
func takeSchedules(rules policy.Rules) map[string]string {
	all := map[string]string{}
	for _, rule := range rules { // that of the mesh comes after that of the file
		stored, has := rule.Policy[policy.ScheduleSetting]
		if !has {
			continue
		}
		if rule.Source == policy.Mesh {
			rule.Policy[policy.ScheduleSetting], _ = timetable.CutStart(stored)
		}
		if all[rule.Pattern] = stored; !hasSchedule(rule) {
			delete(all, rule.Pattern)
		}
	}
	return all
}

// hasSchedule reports whether a rule sets a schedule that this release follows.
func hasSchedule(rule policy.Rule) bool { return policy.Rules{rule}.For(rule.Pattern).Schedule != "" }

// encode returns the text that the mesh stores for a pattern's new policy. A schedule that stays keeps its start.
func (p *Store) encode(pattern string, settings policy.Policy) string {
	if len(settings) == 0 {
		return ""
	}
	text := settings[policy.ScheduleSetting]
	if _, err := timetable.Parse(text); err != nil { // there is none, or it is off
		return settings.Encode()
	}
	before, start := timetable.CutStart(p.Schedules()[pattern])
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
