package policy

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
)

// Backoff is the value of retry-delay. The zero value is no delay.
type Backoff struct{ First, Longest time.Duration }

// After returns the range from which to pick the retry delay, which doubles with each attempt up to Longest. The range
// gives 20% of jitter, so that messages which failed together do not come back together.
func (b Backoff) After(attempts uint16) (shortest, longest time.Duration) {
	d := b.First
	for n := uint16(1); n < attempts && 0 < d && d < b.Longest; n++ {
		d *= 2
	}
	if d+d/5 <= b.Longest {
		return d, d + d/5
	}
	return max(b.Longest-b.Longest/6, b.First), b.Longest // 5/6 of Longest, plus 20%, is Longest
}

// maxRetryDelay keeps the doubling of delays far from an overflow.
const maxRetryDelay = 365 * 24 * time.Hour

// setRetryDelay is the setter of retry-delay, which is one duration or a range FIRST..LONGEST.
func setRetryDelay(l *Limits, text string) (string, error) {
	first, longest, grows := strings.Cut(text, "..")
	if !grows {
		longest = first
	}
	var b Backoff
	var err error
	if b.First, err = typed.Duration(first); err == nil {
		b.Longest, err = typed.Duration(longest)
	}
	switch {
	case errors.Is(err, typed.ErrAmbiguous):
		return "", err
	case err != nil, b.First < 0:
		return "", errors.New("must be a duration such as 30s, or a range such as " + recommendedDelay)
	case b.First > b.Longest, grows && b.First == 0:
		return "", errors.New("must go from a short delay above 0 to a longer one, such as " + recommendedDelay)
	case b.Longest > maxRetryDelay:
		return "", errors.New("must not be longer than a year")
	}
	l.RetryDelay = b
	if !grows {
		return typed.FormatDuration(b.First), nil
	}
	return typed.FormatDuration(b.First) + ".." + typed.FormatDuration(b.Longest), nil
}

// Rate is the value of max-rate or key-rate. The zero value is no limit.
type Rate struct {
	Count int64
	Per   time.Duration
}

// PerSecond returns the rate as one number.
func (r Rate) PerSecond() float64 {
	if r.Count == 0 {
		return 0
	}
	return float64(r.Count) / r.Per.Seconds()
}

// String returns the value of the setting.
func (r Rate) String() string {
	if r.Count == 0 {
		return "0"
	}
	per := typed.FormatDuration(r.Per)
	if per == "1s" || per == "1m" || per == "1h" {
		per = per[1:]
	}
	return fmt.Sprintf("%d/%s", r.Count, per)
}

// rate returns the parser of a setting such as 50/s. 0 means no limit.
func rate(store func(*Limits, Rate)) setter {
	return orNoLimit(func(l *Limits, text string) (string, error) {
		r, err := parseRate(text)
		if err != nil {
			return "", err
		}
		store(l, r)
		return r.String(), nil
	})
}

// parseRate reads COUNT/DURATION, where a bare unit means one of it, as in 50/s. A count of 0 needs
// no duration.
func parseRate(text string) (Rate, error) {
	count, per, _ := strings.Cut(text, "/")
	if per = strings.TrimSpace(per); strings.IndexFunc(per, unicode.IsLetter) == 0 {
		per = "1" + per
	}
	var r Rate
	var err error
	if r.Count, err = typed.Count(count); err == nil && r.Count != 0 {
		r.Per, err = typed.Duration(per)
	}
	switch {
	case errors.Is(err, typed.ErrAmbiguous):
		return Rate{}, err
	case err != nil, r.Count < 0, r.Count > 0 && (r.Per < time.Millisecond || r.Per > 24*time.Hour):
		return Rate{}, errors.New("must be a whole number for a time of up to a day, such as 50/s, 30/m or 1/10s")
	}
	return r, nil
}

// Filter is the value of filter. Filters are comparable, and the zero value lets all messages pass.
type Filter struct {
	field field.Field

	// values holds the values to compare with, unescaped and separated by line breaks. It is no
	// slice, so that filters stay comparable.
	values string

	// excludes is set for !=, which drops the messages with these values instead of all others.
	excludes bool
}

// IsZero reports whether f is no filter.
func (f Filter) IsZero() bool { return f.field.IsZero() }

// Passes reports whether the filter lets a message through. If its field cannot be compared, the message passes, so
// that a misspelt field or a new format loses nothing. A JSON array passes if any element does.
func (f Filter) Passes(body string) (passes, compared bool) {
	wanted := field.Listed
	if f.excludes {
		wanted = field.Unlisted
	}
	found := f.field.Compare(body, f.values)
	switch {
	case found&wanted != 0:
		return true, true
	case found&field.Incomparable != 0 || f.field.Ambiguous(body):
		return true, false
	}
	return false, true
}

// In a filter's values, the signs of other languages need a backslash. Such a filter would otherwise match nothing, and drop every message.
const (
	filterSigns = `\\,"'*|=~[`
	filterValue = `(\\[` + filterSigns + `]|[^\n` + filterSigns + `])+`

	escapeAdvice = `inside a value, put \ before each of \ , " ' * | = ~ [`
)

var (
	oneValue    = regexp.MustCompile(filterValue)
	valueList   = regexp.MustCompile(`^` + filterValue + `(,` + filterValue + `)*$`)
	escapedSign = regexp.MustCompile(`\\(.)`)
)

// setFilter is the setter of filter, which is FIELD=VALUES or FIELD!=VALUES. An empty text or 0 turns
// it off.
func setFilter(l *Limits, text string) (string, error) {
	if text = strings.TrimSpace(text); text == "0" || text == "" {
		l.Filter = Filter{}
		return "off", nil
	}
	name, list, compares := strings.Cut(text, "=")
	name, excludes := strings.CutSuffix(name, "!")
	name = strings.TrimSpace(name)
	if otherOperator := strings.TrimRight(name, "!<>") != name; !compares || otherOperator {
		return "", errors.New("must compare a field with = or !=, such as /type=paid,refunded")
	}
	part, err := field.Parse(name)
	if err != nil {
		return "", err
	}
	values := oneValue.FindAllString(list, -1)
	for i := range values {
		values[i] = strings.TrimSpace(values[i])
	}
	switch {
	case part.String() == "topic":
		return "", errors.New("must name a part of the body")
	case part.Several() && !strings.HasPrefix(name, "/"): // /a,/b passes, as a single JSON pointer with a comma
		return "", errors.New("must name one field")
	case !valueList.MatchString(list) || slices.Contains(values, ""):
		return "", errors.New("must list whole values with commas, such as /type=paid,refunded; " + escapeAdvice)
	}
	l.Filter = Filter{part, escapedSign.ReplaceAllString(strings.Join(values, "\n"), "$1"), excludes}
	if excludes {
		return part.String() + "!=" + strings.Join(values, ","), nil
	}
	return part.String() + "=" + strings.Join(values, ","), nil
}
