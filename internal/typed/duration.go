package typed

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

var (
	errDuration = errors.New("must be a duration with its unit, such as 500ms, 90s, 12h or 7d")
	errMonths   = ambiguous("months and years differ in length, so write days, such as 30d or 365d")
	errCapitalM = ambiguous("M can mean minutes or months, so write min or days")
	errTooLong  = errors.New("is too long: the longest duration is 292 years")
)

var durationUnits = func() map[string]time.Duration {
	units := map[string]time.Duration{}
	for unit, names := range map[time.Duration]string{
		time.Nanosecond:  "ns nanosecond nanoseconds",
		time.Microsecond: "us µs μs microsecond microseconds",
		time.Millisecond: "ms msec millis millisecond milliseconds",
		time.Second:      "s sec secs second seconds",
		time.Minute:      "m min mins minute minutes",
		time.Hour:        "h hr hrs hour hours",
		day:              "d day days",
		7 * day:          "w wk wks week weeks",
	} {
		for name := range strings.FieldsSeq(names) {
			units[name] = unit
		}
	}
	return units
}()

var (
	durationPart = regexp.MustCompile(`^([\d.,_]+) ?(\pL+),? ?(?i:and )?`)
	isoDuration  = regexp.MustCompile(`^(?i)P((?:[\d.]+[YMWD])*)(?:T((?:[\d.]+[HMS])+))?$`)
	monthOrYear  = regexp.MustCompile(`^(mo|mon|month|y|yr|year)s?$`)
)

// Duration reads what time.ParseDuration reads, with the same result, and also 7d, 1w, 24H, 30 min, 1h 30m and P7D. A day has 24 hours.
func Duration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	text, negative := strings.CutPrefix(tidy(text), "-")
	if iso := isoDuration.FindStringSubmatch(text); iso != nil {
		datePart, timePart := strings.ToLower(iso[1]), strings.ToLower(iso[2])
		text = strings.ReplaceAll(datePart, "m", "mo") + timePart // in ISO 8601, an M before the T means months
	}
	if text == "0" {
		return 0, nil
	}
	sum, lastUnit := new(big.Rat), time.Duration(0)
	for text != "" || lastUnit == 0 {
		part := durationPart.FindStringSubmatch(text)
		if part == nil {
			return 0, errDuration
		}
		name := strings.ToLower(part[2])
		unit := durationUnits[name]
		switch {
		case monthOrYear.MatchString(name):
			return 0, errMonths
		case part[2] == "M" && lastUnit == 0: // after a larger unit it can only be minutes
			return 0, errCapitalM
		case unit == 0, lastUnit != 0 && unit >= lastUnit:
			return 0, errDuration
		}
		const mustBeWhole = false
		n, err := number(part[1], mustBeWhole, errDuration)
		if err != nil {
			return 0, err
		}
		sum.Add(sum, n.Mul(n, big.NewRat(int64(unit), 1)))
		text, lastUnit = text[len(part[0]):], unit
	}
	n, err := truncate(sum, negative)
	if err != nil {
		return 0, errTooLong
	}
	return time.Duration(n), nil
}

var (
	pointAfterUnit = regexp.MustCompile(`\pL ?\.\d`)
	unitName       = regexp.MustCompile(`\pL+`)
)

// CheckDuration returns an error for a text that Duration reads although it looks like a slip: 1h.30m is an hour and 18
// seconds, and the parts of 10s5m add up. Duration accepts those because Go does, and stored values may have them.
func CheckDuration(text string) error {
	if pointAfterUnit.MatchString(text) {
		return ambiguous("a point after a unit begins a fraction such as 0.5, so leave it out or write the 0")
	}
	if _, err := time.ParseDuration(text); err != nil { // Duration itself checks the order in other spellings
		return nil
	}
	units := unitName.FindAllString(text, -1)
	for i := 1; i < len(units); i++ {
		if durationUnits[units[i]] >= durationUnits[units[i-1]] {
			return ambiguous("its parts would add up, so write each unit once, and the largest first")
		}
	}
	return nil
}

// FormatDuration writes a duration exactly, in a form that time.ParseDuration reads, and without zeros at the end: 168h, 1h30m.
func FormatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}
