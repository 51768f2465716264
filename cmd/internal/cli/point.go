package cli

import (
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// PointHelp explains the values of a Point in a manual.
const PointHelp = `POINT is start, end, the id of a message, or a time: 15m, "2 hours ago",
yesterday, 09:00, "2006-01-02 15:04". A time without a zone is local.
`

// Point is a flag for a place in the history of a topic. It is read here, because a node does not know the user's time zone.
type Point struct {
	typed.Point
	Given bool
	text  string
}

// String returns the position in a topic's history as the HTTP API expects it, or "" if the flag is not given.
func (p *Point) String() string {
	if !p.Given {
		return ""
	}
	return p.Point.String()
}

// Set implements flag.Value. Like Once, it rejects a second, different value.
func (p *Point) Set(text string) (err error) {
	if p.Given && text != p.text {
		return fmt.Errorf("may be given only once, and is already set to %s", p.text)
	}
	p.Point, err = typed.ParsePoint(text, time.Now())
	p.Given, p.text = text != "", text
	if !p.Given { // a script may pass an unset variable
		return nil
	}
	return err
}

// Understood prints the time that the named flag was parsed as, because "09:00" or "yesterday" may be ambiguous.
func (p *Point) Understood(name string, std Stdio) {
	if !p.Time.IsZero() {
		fmt.Fprintf(std.Err, "--%s is %s\n", name, p.Describe(time.Now()))
	}
}
