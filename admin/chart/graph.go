// Package chart draws time series as SVG and HTML on the server: sparklines for tables, and large graphs with axes whose values show
// on hover, without any script. It also formats numbers with their units, so that axes, readouts and table cells agree.
//
// The output uses classes and no inline styles, so the page's style sheet sets the colours and a strict Content-Security-Policy
// accepts it. The package fetches no data and has no mutable state.
//
// This package is a part of the program and may change.
package chart

import (
	_ "embed"
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"
	"time"
)

const (
	// minPoints is the length down to which leading unknown values are trimmed.
	minPoints = 30

	// tableRows limits the rows in the table below a graph.
	tableRows = 12
)

// Series is one line of a graph, oldest value first; NaN is an unknown value.
type Series struct {
	Name   string
	Values []float64

	// Bad gives the line the colour of errors, instead of the next one in turn.
	Bad bool
}

// Graph is a large graph. All series end now; a shorter one began later.
type Graph struct {
	Title string
	Unit  Unit

	// Step is the time between two values.
	Step time.Duration

	// End is the time of the last value. Labels use its zone.
	End time.Time

	Series []Series
	Marks  []Mark
}

// Mark is an event in a graph. It is drawn as a vertical line or, if Until is set, as a band.
type Mark struct {
	At, Until time.Time
	Text      string
}

//go:embed graph.html
var graphHTML string

var graphTemplate = template.Must(template.New("graph").Parse(graphHTML))

// drawing holds the data for graphTemplate.
type drawing struct {
	Title string
	Lines []line

	// Gaps holds the SVG paths of the marks that are periods.
	Gaps []string

	// Events holds the SVG paths of the marks that are moments.
	Events []string

	// Scale labels the value axis, from the top.
	Scale []string

	// Times labels the time axis, from the left.
	Times []string

	// Points has the oldest first.
	Points []point
}

// line is a drawn series. Now and Highest are formatted values, and Area and Line are SVG paths.
type line struct{ Class, Name, Now, Highest, Area, Line string }

// point holds the values at one moment.
type point struct {
	When string

	// Values has a formatted value for each line.
	Values []string

	// What describes the events at that moment.
	What string
}

// Rows returns up to tableRows evenly spaced points, newest first.
func (d drawing) Rows() (rows []point) {
	stride := (len(d.Points) + tableRows - 1) / tableRows
	for i := len(d.Points) - 1; i >= 0; i -= stride {
		rows = append(rows, d.Points[i])
	}
	return rows
}

// Readouts returns one column per point, laid over the lines; the style sheet shows the one under the pointer. They are most of a
// graph's HTML, and the template would take four times as long to render them (BenchmarkGraph).
func (d drawing) Readouts() template.HTML {
	var b strings.Builder
	for _, p := range d.Points {
		b.WriteString("<li><p><span>" + p.When + "</span>")
		for i, value := range p.Values {
			b.WriteString(` <b class="` + d.Lines[i].Class + `">` + template.HTMLEscapeString(value) + "</b>")
		}
		if p.What != "" {
			b.WriteString(" <em>" + template.HTMLEscapeString(p.What) + "</em>")
		}
		b.WriteString("</p></li>")
	}
	return template.HTML(b.String())
}

// HTML draws the graph. The lines stretch to the available space; text does not. Hovering over a column shows its values without a
// script, and a table lists them for users without a pointer.
func (g Graph) HTML() template.HTML {
	n := g.align()
	peak := math.NaN()
	for _, s := range g.Series {
		peak = highest([]float64{peak, highest(s.Values)})
	}
	limit := axisTop(peak, g.Unit)
	d := drawing{Title: g.Title, Points: make([]point, n)}
	area := box{width: 720, height: 160, top: limit}
	for i, s := range g.Series {
		path, below := area.paths(s.Values)
		class := fmt.Sprintf("s%d", i+1)
		if s.Bad {
			class = "bad"
		}
		d.Lines = append(d.Lines, line{class, s.Name, g.Unit.Text(latest(s.Values)), g.Unit.Text(highest(s.Values)), below, path})
	}
	span := time.Duration(max(n-1, 1)) * g.Step
	d.Gaps, d.Events = g.markPaths(span, area.width)
	layout := "15:04:05"
	if g.Step >= time.Minute {
		layout = "Mon 15:04"
	}
	for i := range d.Points {
		before := time.Duration(n-1-i) * g.Step
		d.Points[i] = point{When: g.timeLabel(before, layout), What: g.marksAt(before)}
		for _, s := range g.Series {
			d.Points[i].Values = append(d.Points[i].Values, g.Unit.Text(s.Values[i]))
		}
	}
	for i := range axisSteps + 1 {
		d.Scale = append(d.Scale, g.Unit.Short(limit*float64(axisSteps-i)/axisSteps))
		d.Times = append(d.Times, g.timeLabel((span*time.Duration(axisSteps-i)/axisSteps).Round(time.Second), "15:04"))
	}
	var b strings.Builder
	_ = graphTemplate.Execute(&b, d) // plain strings cannot fail
	return template.HTML(b.String())
}

// markPaths returns the SVG paths of the marks in the last span: a band for each period, and a line for each moment.
func (g *Graph) markPaths(span time.Duration, width float64) (bands, lines []string) {
	xOf := func(at time.Time) float64 { return width * (1 - float64(g.End.Sub(at))/float64(span)) }
	for _, m := range g.Marks {
		if from, to := xOf(m.At), xOf(m.Until); !m.Until.IsZero() && to > 0 {
			bands = append(bands, fmt.Sprintf("M%s 0H%sV160H%[1]sZ", coordinate(max(from, 0)), coordinate(min(to, width))))
		} else if m.Until.IsZero() && from >= 0 && from <= width {
			lines = append(lines, fmt.Sprintf("M%s 0V160", coordinate(from)))
		}
	}
	return bands, lines
}

// align pads or trims all series to the same length, dropping leading unknown values, and returns that length.
func (g *Graph) align() int {
	n, known := 0, minPoints
	for _, s := range g.Series {
		n = max(n, len(s.Values))
		if first := slices.IndexFunc(s.Values, func(v float64) bool { return !math.IsNaN(v) }); first >= 0 {
			known = max(known, len(s.Values)-first)
		}
	}
	n = min(n, known)
	g.Series = slices.Clone(g.Series)
	for i, s := range g.Series {
		values := s.Values[max(0, len(s.Values)-n):]
		g.Series[i].Values = append(slices.Repeat([]float64{math.NaN()}, n-len(values)), values...)
	}
	return n
}

// marksAt returns the texts of the marks in the step that ended at g.End minus before.
func (g *Graph) marksAt(before time.Duration) string {
	end := g.End.Add(-before)
	begin := end.Add(-g.Step)
	var all []string
	for _, m := range g.Marks {
		starts := m.At.After(begin) && !m.At.After(end)
		continues := !m.At.After(begin) && m.Until.After(begin)
		if starts || continues {
			all = append(all, m.Text)
		}
	}
	return strings.Join(all, "; ")
}

func (g *Graph) timeLabel(before time.Duration, layout string) string {
	if before == 0 {
		return "now"
	}
	return g.End.Add(-before).Format(layout)
}
