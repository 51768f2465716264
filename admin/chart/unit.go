package chart

import (
	"math"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Unit is the unit of a number.
type Unit int

const (
	// Count is a number of things, such as messages or clients.
	Count Unit = iota

	// Rate is a number per second.
	Rate

	Bytes

	// Duration is in nanoseconds.
	Duration
)

// None stands for a value that is not known.
const None = "–"

// Text formats a value for reading: counts and large rates in full, others to three significant digits.
func (u Unit) Text(v float64) string {
	switch {
	case math.IsNaN(v) || u == Bytes || u == Duration:
		return u.Short(v)
	case u == Count:
		return groupDigits(v)
	case v != 0 && math.Abs(v) < 0.01:
		return "<0.01/s"
	case math.Abs(v) < 99.95:
		return significant(v) + "/s"
	}
	return groupDigits(v) + "/s"
}

// Short writes a value for an axis or a narrow cell.
func (u Unit) Short(v float64) string {
	if math.IsNaN(v) {
		return None
	}
	for _, s := range scales[u] {
		if math.Abs(v) >= s.from {
			return significant(v/s.size) + s.suffix
		}
	}
	return significant(v)
}

// scale is a larger unit. Values of at least from are divided by size, and get the suffix.
type scale struct {
	from, size float64
	suffix     string
}

var (
	thousands = []scale{{1e12, 1e12, "T"}, {1e9, 1e9, "G"}, {1e6, 1e6, "M"}, {1e3, 1e3, "k"}}
	scales    = map[Unit][]scale{ // the largest unit comes first
		Count: thousands, Rate: thousands,
		Bytes: {{1 << 40, 1 << 40, " TiB"}, {1 << 30, 1 << 30, " GiB"}, {1 << 20, 1 << 20, " MiB"}, {1 << 10, 1 << 10, " KiB"}, {0, 1, " B"}},
		Duration: {{48 * 3600e9, 24 * 3600e9, " d"}, {2 * 3600e9, 3600e9, " h"}, {120e9, 60e9, " min"}, {1e9, 1e9, " s"},
			{1e6, 1e6, " ms"}, {1e3, 1e3, " µs"}, {1, 1, " ns"}},
	}
)

func groupDigits(v float64) string { return typed.Grouped(int64(math.Round(v))) }

// significant formats v with about three significant digits and no trailing zeros after the point.
func significant(v float64) string {
	switch a := math.Abs(v); {
	case a >= 99.95:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case a >= 9.995:
		return strings.TrimSuffix(strconv.FormatFloat(v, 'f', 1, 64), ".0")
	}
	return strings.TrimRight(strings.TrimRight(strconv.FormatFloat(v, 'f', 2, 64), "0"), ".")
}
