package policy

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// ScheduleSetting makes the mesh publish a message to a topic at given times, its ticks.
const ScheduleSetting = "schedule"

// anyTick has the fields that each tick has.
var anyTick = timetable.Body(time.Unix(0, 0).UTC())

// setSchedule is the setter of schedule, which is a cron line, an interval or "off".
func setSchedule(l *Limits, text string) (string, error) {
	if slices.Contains(offWords, typed.Name(text)) {
		l.Schedule = ""
		return offWords[0], nil
	}
	text, _ = timetable.CutStart(text) // an export or backup by a release without schedules has the stored form
	text = strings.Join(strings.Fields(text), " ")
	if _, err := timetable.Parse(text); err != nil {
		return "", err
	}
	l.Schedule = text
	return text, nil
}

// checkScheduled returns an error if the topic part of a pattern cannot have a schedule.
func checkScheduled(topic string) error {
	switch {
	case strings.Contains(topic, "*"):
		return errors.New("schedule needs the exact name of the topic that gets its ticks, without *")
	case names.Ephemeral(topic):
		return errors.New("schedule needs a topic that is not ephemeral, because the last tick is remembered on disk")
	}
	return nil
}

// scheduleConflict returns why a schedule cannot work beside the other settings, or "".
func (l Limits) scheduleConflict() string {
	if l.Schedule == "" {
		return ""
	}
	missing, lacksField := l.MissingField(anyTick)
	_, id := l.Replace.Value(anyTick)
	switch {
	case l.homeText == NoHome:
		return "schedule cannot go with home=off, because one journal must remember the last tick"
	case l.RequireFields && lacksField:
		return fmt.Sprintf("schedule cannot go with %s, because a tick has only the field /at, and not %v", RequireFields, missing)
	case id.Given():
		return fmt.Sprintf("schedule cannot go with replace=%v, because ticks are neither replaced nor cancelled; message-ttl drops old ones", l.Replace)
	}
	return ""
}

// endOfSchedule returns a warning if a policy change stops the ticks of a topic, or "".
func endOfSchedule(now, next Limits) string {
	if now.Schedule != "" && next.Schedule == "" {
		return fmt.Sprintf("the schedule %q ends", now.Schedule)
	}
	return ""
}
