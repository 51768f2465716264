package timetable

import (
	"errors"
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without files of zones; it can be a year old

	cron "github.com/netresearch/go-cron"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

const (
	maxText      = 256
	longestEvery = 366 * 24 * time.Hour
	searchYears  = 41 // a 29 February comes on each weekday within 40 years
	allHours     = 1<<24 - 1
)

// parser reads the lines of a crontab. As there, a day counts if either its number or its weekday is named.
var parser = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor |
	cron.DowOrDom | cron.StepWildcard | cron.Extended).WithMaxSearchYears(searchYears)

var errForm = errors.New(`must be five fields (minute, hour, day, month, weekday) such as "30 2 * * *", ` +
	`which may follow a zone such as CRON_TZ=Europe/Berlin, or else @hourly, @daily, @weekly, @monthly, @yearly or "@every 10s"; ` +
	`a JSON object may come last`)

var errLoneZone = errors.New(`is a zone without times: each entry has its zone in front of its five fields, ` +
	`as in "CRON_TZ=Europe/Berlin 30 2 * * *"`)

// times says when the ticks of an entry are due. It never changes.
type times struct {
	// meaning is the text without the ways of naming a zone that make no difference.
	meaning string

	// zoned is set if the text names a zone, even UTC.
	zoned bool

	// every is the interval of an @every schedule in seconds, whose ticks count from 1970. It is 0 if
	// spec is set.
	every int64

	// spec holds the fields and the zone of any other schedule.
	spec *cron.SpecSchedule

	// paced is set if the schedule names no fixed time of day. It then also fires in the hour that is
	// repeated when the clocks go back.
	paced bool
}

// parseTimes reads the TIMES of an entry, whose words have single spaces between them.
func parseTimes(text string) (*times, error) {
	if len(text) > maxText {
		return nil, errors.New("is too long for a schedule")
	}
	all := strings.Fields(text)
	zone, words, err := cutZone(all)
	var t *times
	switch {
	case err != nil:
	case len(words) == 0:
		err = errLoneZone
	case len(words) == 1 || words[0] != "@every":
		t, err = parseFields(zone, words)
	case zone != time.UTC:
		err = errors.New("has a zone, which means nothing to @every; write five fields for a time of day")
	default:
		t, err = parseEvery(strings.Join(words[1:], " "))
	}
	if err != nil {
		return nil, err
	}
	t.meaning, t.zoned = zone.String()+" "+strings.Join(words, " "), len(words) < len(all)
	return t, nil
}

// cutZone returns the zone that the first word names, or UTC, and the other words.
func cutZone(words []string) (*time.Location, []string, error) {
	if len(words) == 0 {
		return nil, nil, errForm
	}
	key, name, _ := strings.Cut(words[0], "=")
	if key != "CRON_TZ" && key != "TZ" {
		return time.UTC, words, nil
	}
	zone, err := time.LoadLocation(name)
	// The system's files also have names such as localtime and posix/UTC, which differ from node to node.
	if portable := name != "" && name != "Local" && name[0] >= 'A' && name[0] <= 'Z'; err != nil || !portable {
		return nil, nil, fmt.Errorf("has the unknown time zone %q; write one such as Europe/Berlin", name)
	}
	return zone, words[1:], nil
}

func parseEvery(text string) (*times, error) {
	d, err := typed.Duration(text)
	if err != nil || d < time.Second || d > longestEvery || d%time.Second != 0 {
		return nil, errors.New("needs an interval of whole seconds from 1s to 366d, such as 90s or 2h")
	}
	return &times{every: int64(d / time.Second)}, nil
}

// parseFields reads the five fields of a crontab line, or a name such as @daily. It refuses a schedule
// that never fires.
func parseFields(zone *time.Location, words []string) (*times, error) {
	line := strings.Join(words, " ")
	named := strings.HasPrefix(line, "@")
	if (!named && len(words) != 5) || strings.Contains(line, "=") {
		return nil, errForm
	}
	parsed, err := parser.Parse(line)
	if err != nil && !named {
		return nil, fmt.Errorf("has a wrong field: %w", err)
	}
	spec, hasTimes := parsed.(*cron.SpecSchedule) // the library also has names such as @manual
	if !hasTimes {
		return nil, errForm
	}
	// A lone comma gives an empty field, for which Next would try each minute of searchYears.
	if spec.Minute == 0 || spec.Hour == 0 {
		return nil, errors.New("has an empty field")
	}
	spec.Location = zone
	t := &times{spec: spec, paced: spec.Hour&allHours == allHours || line[0] == '*'}
	if t.Next(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() {
		return nil, errors.New("never fires, because those months have no such day")
	}
	return t, nil
}

// Next returns the first tick after a time, in the schedule's zone. A time of day that a change of the clocks skips comes
// that much later, and one that it repeats comes only the first time.
func (t *times) Next(after time.Time) time.Time {
	if t.spec == nil {
		return time.Unix((after.Unix()/t.every+1)*t.every, 0).UTC()
	}
	next := t.spec.Next(after.In(t.spec.Location))
	for !t.paced && isRepeated(next) {
		next = t.spec.Next(next)
	}
	return next
}

// isRepeated reports whether the clocks of a time's zone show it for the second time.
func isRepeated(at time.Time) bool {
	change, _ := at.ZoneBounds()
	_, before := change.Add(-time.Second).Zone()
	_, after := at.Zone()
	return !change.IsZero() && at.Sub(change) < time.Duration(before-after)*time.Second
}

// Latest returns the last tick that is after one time and not after now, if there is one.
func (t *times) Latest(after, now time.Time) (tick time.Time, found bool) {
	if tick = t.Next(after); tick.IsZero() || tick.After(now) {
		return time.Time{}, false
	}
	// This bisects, since an outage may have missed millions of ticks.
	for end := now.Unix(); tick.Unix() < end; {
		middle := (tick.Unix() + end) / 2
		if next := t.Next(time.Unix(middle, 0)); next.IsZero() || next.After(now) {
			end = middle
		} else {
			tick = next
		}
	}
	return tick, true
}

// zone returns the time zone in which ticks are written.
func (t *times) zone() *time.Location {
	if t.spec == nil {
		return time.UTC
	}
	return t.spec.Location
}
