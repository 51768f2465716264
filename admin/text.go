package admin

import (
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Plural returns a number with its noun, as in "1 message" and "2 messages".
func Plural(n int64, one string) string { return typed.Plural(n, one) }

// Grouped formats a number with separators between its thousands.
func Grouped(n int64) string { return typed.Grouped(n) }

// JoinNames joins names as "a", "a and b" or "a, b and c". It shortens a long list to its first few.
func JoinNames(names []string) string {
	const most = 6
	switch n := len(names); {
	case n <= 2:
		return strings.Join(names, " and ")
	case n > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), n-most)
	default:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
}

// FormatDuration formats a duration as in "8 s", "12 min", "3 h 5 min" and "9 d".
func FormatDuration(d time.Duration) string {
	switch s := int64(d.Seconds()); {
	case s < 60:
		return fmt.Sprintf("%d s", s)
	case s < 3600:
		return fmt.Sprintf("%d min", s/60)
	case s < 24*3600 && s%3600 >= 60:
		return fmt.Sprintf("%d h %d min", s/3600, s%3600/60)
	case s < 24*3600:
		return fmt.Sprintf("%d h", s/3600)
	default:
		return fmt.Sprintf("%d d", s/3600/24)
	}
}

// Params returns the parameters of a query from name, value pairs. Empty values are left out.
func Params(pairs ...string) url.Values {
	q := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			q.Add(pairs[i], pairs[i+1])
		}
	}
	return q
}

// Query returns Params as a query string, with its "?" unless it is empty.
func Query(pairs ...string) string { return strings.TrimSuffix("?"+Params(pairs...).Encode(), "?") }
