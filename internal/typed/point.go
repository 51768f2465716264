package typed

import (
	"errors"
	"math"
	"regexp"
	"strings"
	"time"
)

// Point is a place in the history of a topic. One of its fields is set, or none for the start.
type Point struct {
	End  bool
	ID   string // of a message
	Time time.Time

	relative bool // Time was given as ago
	ago      time.Duration
}

var (
	errPoint   = errors.New("must be start, end, a time such as 10m ago, yesterday or 2006-01-02 15:04, or the id of a message")
	errTooLate = errors.New("is too late: the times of messages end in the year 2262")
	idForm     = regexp.MustCompile(`^[0-9a-f]{16}$`)
)

// ParsePoint reads start, end, the id of a message, or what Time reads.
func ParsePoint(text string, now time.Time) (Point, error) {
	word := strings.ToLower(tidy(text))
	switch word {
	case "start", "beginning", "earliest", "oldest", "first":
		return Point{}, nil
	case "end", "latest":
		return Point{End: true}, nil
	}
	if idForm.MatchString(word) {
		return Point{ID: word}, nil
	}
	p, err := parseMoment(text, now)
	switch {
	case errors.Is(err, errTime):
		return Point{}, errPoint
	case err != nil:
		return Point{}, err
	case p.Time.After(time.Unix(0, math.MaxInt64)):
		return Point{}, errTooLate
	case p.Time.Unix() <= 0:
		return Point{}, nil
	}
	return p, nil
}

// Relative reports whether the point was given as a distance before now.
func (p Point) Relative() bool { return p.relative }

// String returns the form for requests, which every release reads and which does not depend on a zone. A distance from now stays one, so
// that each node measures it on its own clock.
func (p Point) String() string {
	switch {
	case p.End:
		return "end"
	case p.ID != "":
		return p.ID
	case p.relative:
		return FormatDuration(p.ago)
	case p.Time.IsZero():
		return "start"
	}
	return p.Time.UTC().Format(time.RFC3339Nano)
}

// Describe returns the point for people, to show what was understood.
func (p Point) Describe(now time.Time) string {
	switch {
	case p.End:
		return "the end"
	case p.ID != "":
		return "the message with the id " + p.ID
	case p.Time.IsZero():
		return "the start"
	}
	text := p.Time.Format("2006-01-02 15:04:05 -07:00")
	if p.Time.After(now) {
		return text + ", which is in the future"
	}
	return text
}
