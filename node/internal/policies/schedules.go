package policies

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// schedules holds the values of the setting schedule by topic. One that is off is "".
type schedules struct {
	mu sync.RWMutex

	// ofFile holds the schedules of this node's config file, by topic.
	ofFile map[string]string

	// ofMesh holds the schedules of the mesh's policies by topic, in their stored form, which says
	// when each entry was set. A value overrides ofFile, even if it is empty.
	ofMesh map[string]string
}

// Schedule returns the schedule in force for a topic, or "". One from a mesh policy is in its stored
// form, which timetable.Parse reads too.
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
		case hasSchedule(meshRule(pattern, withoutStarts(p))):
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

// withoutStarts returns a stored mesh policy as its user wrote it, without the times that
// Store.encode adds to a schedule. It does not modify p.
func withoutStarts(p policy.Policy) policy.Policy {
	if table := parseSchedule(p[policy.ScheduleSetting]); table != nil {
		p = maps.Clone(p)
		p[policy.ScheduleSetting] = table.String()
	}
	return p
}

// parseSchedule returns nil if a value is empty, is off, or comes from a later release.
func parseSchedule(value string) *timetable.Table {
	if value == "" {
		return nil
	}
	table, _ := timetable.Parse(value)
	return table
}

// hasSchedule reports whether a rule sets a schedule that this release follows.
func hasSchedule(rule policy.Rule) bool { return policy.Rules{rule}.For(rule.Pattern).Schedule != "" }

// encode returns the text that the mesh stores for a pattern's new policy, or "" for an empty one.
// It adds to each entry of a schedule the time from which that runs.
func (p *Store) encode(pattern string, settings policy.Policy) string {
	if len(settings) == 0 {
		return ""
	}
	if table := parseSchedule(settings[policy.ScheduleSetting]); table != nil {
		settings = maps.Clone(settings)
		settings[policy.ScheduleSetting] = table.Stored(parseSchedule(p.Schedule(pattern)), p.o.Now())
	}
	return settings.Encode()
}

// checkTickSizes returns an error if a change sets a schedule whose ticks are too large to be messages.
func (o *Options) checkTickSizes(c policy.Change) error {
	table := parseSchedule(c.Set[policy.ScheduleSetting])
	if table == nil || o.MaxMsgSize == 0 {
		return nil
	}
	for _, e := range table.On() {
		if size := len(e.Example()); int64(size) > o.MaxMsgSize {
			return fmt.Errorf("%w: %s: a tick of %#q has %d bytes, and --max-msg-size allows %d", policy.ErrInvalid, c.Pattern, e, size, o.MaxMsgSize)
		}
	}
	return nil
}

// scheduleNotes tells the user when the schedule that a change sets will fire. after holds the rules with the change.
func (pc *Changer) scheduleNotes(c policy.Change, after policy.Rules) (notes []string) {
	table := parseSchedule(c.Set[policy.ScheduleSetting])
	if table == nil {
		return nil
	}
	for _, e := range table.Entries {
		switch {
		case e.Off:
			e.Off = false
			notes = append(notes, fmt.Sprintf("%#q is off", e))
		case table.IsPlain():
			notes = append(notes, "the next ticks are "+nextTicks(e, pc.o.Now()))
		default:
			notes = append(notes, fmt.Sprintf("for %#q, the next ticks are %s", e, nextTicks(e, pc.o.Now())))
		}
	}
	inFile := func(r policy.Rule) bool { return r.Source == policy.File && r.Pattern == c.Pattern && hasSchedule(r) }
	if slices.ContainsFunc(after, inFile) {
		notes = append(notes, fmt.Sprintf("this hides the schedule in the config file and its later edits, until `nsqmesh policy unset %s schedule`", c.Pattern))
	}
	if after.For(c.Pattern).NoAutoCreate && !pc.o.Registry.Lookups.Known(c.Pattern, "") {
		notes = append(notes, fmt.Sprintf("auto-create is false, so ticks come only once the topic %s is created", c.Pattern))
	}
	return notes
}

// nextTicks lists the first three ticks of an entry after a time.
func nextTicks(e timetable.Entry, at time.Time) string {
	var ticks []string
	for range 3 {
		at = e.Next(at)
		ticks = append(ticks, at.Format("Mon 2006-01-02 15:04:05 MST"))
	}
	return strings.Join(ticks, ", ")
}
