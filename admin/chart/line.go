package chart

import (
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"
)

// box is the drawing area of a line: the first value is at the left edge, the last at the right.
// top is the value at the upper edge.
type box struct{ width, height, top float64 }

// x returns the horizontal position of the i-th of n values. A single value is at the right edge.
func (b box) x(i, n int) float64 {
	if n < 2 {
		return b.width
	}
	return b.width * float64(i) / float64(n-1)
}

func (b box) y(v float64) float64 { return b.height - b.height*v/b.top }

// paths returns the line through all values, and the area below it. Both have a gap where a value is not known.
func (b box) paths(values []float64) (line, area string) {
	var lines, areas strings.Builder
	for i := 0; i < len(values); i++ {
		first, from := i, lines.Len()
		for ; i < len(values) && !math.IsNaN(values[i]); i++ {
			if i > first && i+1 < len(values) && values[i] == values[i-1] && values[i] == values[i+1] {
				continue // a flat stretch needs only its end points
			}
			verb := "L"
			if i == first {
				verb = "M"
			}
			lines.WriteString(verb + coordinate(b.x(i, len(values))) + " " + coordinate(b.y(values[i])))
		}
		if i == first {
			continue
		}
		if i == first+1 { // a single value would not be seen
			lines.WriteString("L" + coordinate(b.x(first, len(values))-1) + " " + coordinate(b.y(values[first])))
		}
		bottom := " " + coordinate(b.height)
		areas.WriteString(lines.String()[from:] + "L" + coordinate(b.x(i-1, len(values))) + bottom +
			"L" + coordinate(b.x(first, len(values))) + bottom + "Z")
	}
	return lines.String(), areas.String()
}

func coordinate(v float64) string {
	return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64)
}

// axisSteps is the number of intervals of the value axis.
const axisSteps = 4

// axisTop returns the upper end of an axis that starts at zero, includes highest and has round quarters.
func axisTop(highest float64, u Unit) float64 {
	if highest <= 0 || math.IsNaN(highest) || math.IsInf(highest, 0) {
		return axisSteps
	}
	return roundUp(highest/axisSteps, u) * axisSteps
}

// roundUp is the smallest round number that is not below v.
func roundUp(v float64, u Unit) float64 {
	if u == Bytes {
		return math.Exp2(math.Ceil(math.Log2(v)))
	}
	power := math.Pow(10, math.Floor(math.Log10(v)))
	step := 10 * power
	for _, factor := range []float64{1, 1.5, 2, 2.5, 3, 4, 5, 7.5} {
		if factor*power >= v*0.999999 {
			step = factor * power
			break
		}
	}
	if u == Count {
		return math.Max(1, math.Ceil(step))
	}
	if step < 0.1 { // labels have two decimals, and rounding them would make equal steps look unequal
		return math.Ceil(step*100*0.999999) / 100
	}
	return step
}

// highest returns the largest known value, or NaN if there is none.
func highest(values []float64) float64 {
	most := math.NaN()
	for _, v := range values {
		if math.IsNaN(most) || v > most {
			most = v
		}
	}
	return most
}

// latest is the newest value that is known.
func latest(values []float64) float64 {
	for i := len(values) - 1; i >= 0; i-- {
		if !math.IsNaN(values[i]) {
			return values[i]
		}
	}
	return math.NaN()
}

// Spark draws a sparkline as high as a line of text. It is empty if no value is known.
func Spark(values []float64, u Unit) template.HTML {
	most := highest(values)
	if math.IsNaN(most) {
		return `<span class="spark"></span>`
	}
	b := box{width: 100, height: 20, top: math.Max(most, 1e-9) * 1.08}
	line, area := b.paths(values)
	label := fmt.Sprintf("now %s, highest %s", u.Text(latest(values)), u.Text(most))
	return template.HTML(fmt.Sprintf(`<svg class="spark" viewBox="0 -1 100 22" preserveAspectRatio="none" role="img" aria-label="%s">`+
		`<title>%s</title><path class="area" d="%s"/><path class="line" d="%s"/></svg>`,
		template.HTMLEscapeString(label), template.HTMLEscapeString(label), area, line))
}
