package cli

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Table prints rows in aligned columns. A column whose head starts with a space is aligned to the right, for numbers.
type Table struct {
	Head []string
	rows [][]string
}

// Add appends a row. Cells are strings, which Paint may have coloured, or integers.
func (t *Table) Add(cells ...any) {
	row := make([]string, len(cells))
	for i, c := range cells {
		switch c := c.(type) {
		case int:
			row[i] = Grouped(int64(c))
		case int64:
			row[i] = Grouped(c)
		default:
			row[i] = fmt.Sprint(c)
		}
	}
	t.rows = append(t.rows, row)
}

// Print writes the table and returns how many lines it has.
func (t *Table) Print(w io.Writer, p Paint) int {
	head := Map(t.Head, func(h string) string { return p.Title(strings.TrimSpace(h)) })
	lines := slices.Concat([][]string{head}, t.rows)
	width := make([]int, len(head))
	for _, cells := range lines {
		for i, text := range cells {
			width[i] = max(width[i], visibleWidth(text))
		}
	}
	for _, cells := range lines {
		line := ""
		for i, text := range cells {
			pad := strings.Repeat(" ", width[i]-visibleWidth(text))
			if strings.HasPrefix(t.Head[i], " ") { // a leading space in the heading aligns the column to the right
				line += pad + text + "  "
			} else {
				line += text + pad + "  "
			}
		}
		fmt.Fprintln(w, strings.TrimRight(line, " "))
	}
	return len(lines)
}

// PrintSection writes an empty line and the table. Without rows it writes the text none in its place, or nothing at all.
func (t *Table) PrintSection(w io.Writer, p Paint, none string) {
	if len(t.rows) > 0 {
		fmt.Fprintln(w)
		t.Print(w, p)
	} else if none != "" {
		fmt.Fprintf(w, "\n%s\n", none)
	}
}

// Show prints v if std.JSON is set. Otherwise it prints the table or, if that is empty, the text none.
func (t *Table) Show(std Stdio, v any, none string) error {
	return std.Show(v, func(std Stdio) {
		if len(t.rows) == 0 {
			fmt.Fprintln(std.Out, none)
		} else {
			t.Print(std.Out, NewPaint(std.Out, std.Environ))
		}
	})
}

// PrintLines writes each item on a line of its own, after a prefix such as "note: ".
func PrintLines[T any](w io.Writer, prefix string, items []T) {
	for _, item := range items {
		fmt.Fprintf(w, "%s%v\n", prefix, item)
	}
}

// Map converts each item of a list. The result is never nil, which JSON would show as null.
func Map[T, U any](items []T, convert func(T) U) []U {
	all := make([]U, len(items))
	for i, item := range items {
		all[i] = convert(item)
	}
	return all
}

// Grouped writes 1234567 as 1,234,567.
func Grouped(n int64) string { return typed.Grouped(n) }

// Plural formats a number with its noun, as in "1 node" and "1,204 messages".
func Plural(n int64, noun string) string { return typed.Plural(n, noun) }

// ByteSize writes 1536 as 1.5 KiB.
func ByteSize(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	size := float64(n)
	for _, unit := range []string{"KiB", "MiB", "GiB"} {
		if size /= 1024; size < 1024 {
			return fmt.Sprintf("%.1f %s", size, unit)
		}
	}
	return fmt.Sprintf("%.1f TiB", size/1024)
}

// PerSecond returns n divided by the elapsed seconds.
func PerSecond(n int64, elapsed time.Duration) float64 {
	if elapsed <= 0 {
		return 0
	}
	return float64(n) / elapsed.Seconds()
}

// Percentile returns the given percentile, such as 99, of sorted, which must not be empty.
func Percentile(sorted []time.Duration, percent float64) time.Duration {
	at := int(math.Ceil(float64(len(sorted))*percent/100)) - 1
	return sorted[max(0, at)]
}

// Brief formats a duration, rounded for display.
func Brief(d time.Duration) string {
	switch {
	case d >= time.Minute:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(100 * time.Microsecond).String()
}
