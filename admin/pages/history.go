package pages

import (
	"cmp"
	"html/template"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/chart"
)

// graphs is the part of a page with large graphs.
type graphs struct {
	All []template.HTML

	// Hour is the URL of this page with the last hour.
	Hour string

	// Day is the URL of this page with the last day.
	Day string

	// IsDay is set if a day is shown.
	IsDay bool

	// Zone names the time zone of the labels.
	Zone string

	// Without names the nodes whose part the graphs lack.
	Without []string
}

// sparkPoints is the number of values in a sparkline.
const sparkPoints = 60

// history returns the histories of the subjects. On an error it returns empty series, so the page is shown without graphs.
func (p *Pages) history(v *visit, span admin.Span, of ...admin.Of) []admin.Series {
	points := sparkPoints
	if len(of) == 1 {
		points = admin.GraphPoints
	}
	h, err := p.Admin.History(v.ctx(), span, points, of...)
	if err != nil {
		return make([]admin.Series, len(of))
	}
	for _, s := range h.Series {
		v.withoutHistory = append(v.withoutHistory, s.Without...)
	}
	return h.Series
}

// GraphsLack reports whether some graph or sparkline of the page lacks the part of a node.
func (v *visit) GraphsLack(node string) bool { return slices.Contains(v.withoutHistory, node) }

// graphs fetches the history of one subject and returns its large graphs and the series.
func (p *Pages) graphs(v *visit, of admin.Of) (graphs, admin.Series) {
	l := v.list("")
	g := graphs{Hour: l.link("span", ""), Day: l.link("span", "day"), IsDay: v.param("span") == "day", Zone: v.Zone.String()}
	span := admin.Hour
	if g.IsDay {
		span = admin.Day
	}
	s := p.history(v, span, of)[0]
	s.End = s.End.In(v.Zone)
	g.Without = s.Without
	g.All = drawGraphs(s, p.marks(v, of, s))
	return g, s
}

// marks returns the gaps, node events and actions that concern the subject of a graph.
func (p *Pages) marks(v *visit, of admin.Of, s admin.Series) (marks []chart.Mark) {
	for _, gap := range s.Gaps {
		marks = append(marks, chart.Mark{At: gap.From, Until: gap.To, Text: "no data from " + gap.Node + ", using its last depth without replicated messages"})
	}
	if len(s.Without) > 0 {
		begin := s.End.Add(-time.Duration(len(s.Depth)) * s.Step)
		marks = append(marks, chart.Mark{At: begin, Until: s.End, Text: "without " + joinNames(s.Without)})
	}
	all, err := p.Admin.Audit(v.ctx())
	if err != nil {
		return marks
	}
	for _, e := range all.Latest() {
		if e.Action.Kind != admin.Publish && concerns(e.Action, of) {
			marks = append(marks, chart.Mark{At: e.When, Text: eventRow(e).Summary})
		}
	}
	return marks
}

// concerns reports whether an action or event belongs in the graph of a subject. An action on a
// topic appears only in the graphs of that topic and its channels.
func concerns(a admin.Action, of admin.Of) bool {
	sameChannel := a.Channel == "" || of.Channel == "" || a.Channel == of.Channel
	sameQueue := a.Topic == "" || (a.Topic == of.Topic && sameChannel)
	sameNode := of.Node == "" || len(a.Nodes) == 0 || slices.Contains(a.Nodes, of.Node)
	return sameQueue && sameNode
}

// drawGraphs returns the graphs of a series, without those that would be empty.
func drawGraphs(s admin.Series, marks []chart.Mark) []template.HTML {
	if s.Step == 0 {
		return nil // no node keeps a history
	}
	draw := func(title string, u chart.Unit, lines ...chart.Series) template.HTML {
		return chart.Graph{Title: title, Unit: u, Step: s.Step, End: s.End, Series: lines, Marks: marks}.HTML()
	}
	all := []template.HTML{
		draw("Messages per second", chart.Rate, chart.Series{Name: "in", Values: s.In}, chart.Series{Name: "out", Values: s.Out}),
		draw("Depth", chart.Count, chart.Series{Name: "depth", Values: s.Depth}, chart.Series{Name: "in flight", Values: s.InFlight}),
	}
	if anyPositive(s.Requeues) || anyPositive(s.Timeouts) || anyPositive(s.Lost) {
		all = append(all, draw("Problems per second", chart.Rate,
			chart.Series{Name: "requeued", Values: s.Requeues}, chart.Series{Name: "timed out", Values: s.Timeouts}, chart.Series{Name: "lost", Values: s.Lost, Bad: true}))
	}
	var lines []chart.Series
	for _, l := range slices.SortedFunc(slices.Values(s.Latency), func(a, b admin.LatencySeries) int { return cmp.Compare(a.Quantile, b.Quantile) }) {
		lines = append(lines, chart.Series{Name: quantile(l.Quantile), Values: l.Values})
	}
	if slices.ContainsFunc(lines, func(l chart.Series) bool { return anyPositive(l.Values) }) {
		all = append(all, draw("From publish to finish", chart.Duration, lines...))
	}
	return all
}

func anyPositive(values []float64) bool {
	return slices.ContainsFunc(values, func(v float64) bool { return v > 0 })
}

func sparkCount(values []float64) template.HTML { return chart.Spark(values, chart.Count) }
func sparkRate(values []float64) template.HTML  { return chart.Spark(values, chart.Rate) }
