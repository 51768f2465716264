package typed

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	errTime     = errors.New("must be a time, such as 10m ago, yesterday, 09:00 or 2006-01-02 15:04")
	errDayOrder = ambiguous("countries differ in the order of day and month, so write the year first, as in 2006-01-02")
	errZoneName = ambiguous("zones share their short names, so write UTC or an offset such as +01:00")
	errPlus     = ambiguous(`write "10m ago" or "in 10m"`)
)

// Time reads a date, a time of day or both; now, today, yesterday or tomorrow; a Unix time; or a distance from now, such as "10m ago" and
// "in 2h". A duration alone lies in the past. A date alone is its midnight, a time of day alone is today's, and without a zone the time is
// in that of now.
func Time(text string, now time.Time) (time.Time, error) {
	p, err := parseMoment(text, now)
	return p.Time, err
}

// parseMoment parses a relative or an absolute time. One in the future, such as "in 2h", becomes an absolute Point.
func parseMoment(text string, now time.Time) (Point, error) {
	text = tidy(text)
	ago, err := parseRelative(text)
	if !errors.Is(err, errDuration) {
		return Point{Time: now.Add(-ago), relative: ago >= 0, ago: ago}, err
	}
	at, err := parseAbsolute(strings.ToUpper(text), now)
	return Point{Time: at}, err
}

var distanceForm = regexp.MustCompile(`^(?i)(in |-|now ?- ?|last |\+)?(.*?)( ago)?$`)

// parseRelative returns how long ago a relative time was. It returns errDuration for a text of another kind.
func parseRelative(text string) (time.Duration, error) {
	if strings.EqualFold(text, "now") {
		return 0, nil
	}
	parts := distanceForm.FindStringSubmatch(text)
	prefix, amount, saysAgo := parts[1], parts[2], parts[3] != ""
	d, err := Duration(amount)
	switch {
	case err != nil:
		return 0, err
	case d < 0, prefix != "" && saysAgo:
		return 0, errTime
	case prefix == "+":
		return 0, errPlus
	case strings.EqualFold(prefix, "in "):
		return -d, nil
	}
	return d, nil
}

var (
	unixForm     = regexp.MustCompile(`^@?(\d{10})(\d{3}|\d{6}|\d{9}|\.\d{1,9})?$`)
	clockForm    = regexp.MustCompile(`^(?:(.*?)(?:T|,? (?:AT )?))??(\d\d?(?::\d\d){1,2}(?:[.,]\d+)?(?: ?[AP]M)?|\d\d? ?[AP]M) ?([A-Z+-].*)?$`)
	offsetForm   = regexp.MustCompile(`^(?:UTC|GMT)?([+-])(\d\d?):?([0-5]\d)?(?: [A-Z]{3,5})?$`)
	yearLastForm = regexp.MustCompile(`^\d\d?[/-]\d\d?([/-]\d{2,4})?$`)
	zoneNameForm = regexp.MustCompile(`^[A-Z]{2,5}$`)

	dateLayouts  = []string{"2006-1-2", "2006/1/2", "2.1.2006", "2 Jan 2006", "2 January 2006", "Jan 2 2006", "January 2 2006", "Mon 2 Jan 2006"}
	clockLayouts = []string{"15:04", "15:04:05", "3PM", "3:04PM", "3:04:05PM"}
	dayNames     = map[string]int{"YESTERDAY": -1, "": 0, "TODAY": 0, "TOMORROW": 1}
)

// parseAbsolute reads a time that is not a distance from now. text is in upper case.
func parseAbsolute(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, errTime
	}
	if unix := unixForm.FindStringSubmatch(text); unix != nil {
		seconds, _ := strconv.ParseInt(unix[1], 10, 64)
		nanos, _ := strconv.ParseInt((strings.TrimPrefix(unix[2], ".") + "000000000")[:9], 10, 64)
		return time.Unix(seconds, nanos).In(now.Location()), nil
	}
	dateText, clock, zone := text, time.Time{}, now.Location()
	parts := clockForm.FindStringSubmatch(text)
	if parts != nil {
		var err error
		if clock, err = parseAny(clockLayouts, strings.ReplaceAll(parts[2], " ", "")); err != nil {
			return time.Time{}, err
		}
		if zone, err = parseZone(parts[3], now); err != nil {
			return time.Time{}, err
		}
		dateText = parts[1]
	}
	date, err := parseDate(dateText, now.In(zone))
	if err != nil {
		return time.Time{}, err
	}
	at := time.Date(date.Year(), date.Month(), date.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), zone)
	if parts != nil {
		err = checkClockChange(at, clock)
	}
	return at, err
}

func parseDate(text string, now time.Time) (time.Time, error) {
	if days, named := dayNames[text]; named {
		return time.Date(now.Year(), now.Month(), now.Day()+days, 0, 0, 0, 0, time.UTC), nil
	}
	if yearLastForm.MatchString(text) {
		return time.Time{}, errDayOrder
	}
	return parseAny(dateLayouts, strings.ReplaceAll(text, ",", ""))
}

func parseAny(layouts []string, text string) (time.Time, error) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errTime
}

func parseZone(text string, now time.Time) (*time.Location, error) {
	switch ownName, ownOffset := now.Zone(); text {
	case "":
		return now.Location(), nil
	case "Z", "UTC", "GMT":
		return time.UTC, nil
	case ownName:
		return time.FixedZone(ownName, ownOffset), nil
	}
	if zoneNameForm.MatchString(text) {
		return nil, errZoneName
	}
	parts := offsetForm.FindStringSubmatch(text)
	if parts == nil {
		return nil, errTime
	}
	sign, hours, minutes := parts[1], parts[2], parts[3]
	offset, _ := time.ParseDuration(sign + hours + "h0" + minutes + "m") // the 0 allows for empty minutes
	if offset.Abs() >= day {
		return nil, errTime
	}
	return time.FixedZone("", int(offset.Seconds())), nil
}

// checkClockChange returns an error if the clocks of at's zone skip the time of day that was asked for, or show it twice.
func checkClockChange(at, clock time.Time) error {
	if at.Hour() != clock.Hour() || at.Minute() != clock.Minute() {
		return errors.New("does not exist: the clocks go forward then")
	}
	_, offset := at.Zone()
	for _, near := range []time.Time{at.Add(-day), at.Add(day)} {
		_, other := near.Zone()
		twin := at.Add(time.Duration(offset-other) * time.Second)
		if other != offset && twin.Format(time.DateTime) == at.Format(time.DateTime) {
			return ambiguous("the clocks go back then, so add %s or %s", at.Format("-07:00"), twin.Format("-07:00"))
		}
	}
	return nil
}
