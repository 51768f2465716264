package admin

import (
	"math"
	"slices"
	"time"
)

// A crash loses the samples that a node has not saved, and that no other node has fetched. The node was working then, so a sum
// of the other nodes' rates would show a dip before the crash. Such rates are unknown instead.

// unsavedSamples is the longest time for which a node has not saved its samples.
const unsavedSamples = 5 * time.Minute

type period struct{ from, to time.Time }

// crashedRuns returns the periods from a start of a node, or from the zero time, until it was found to have crashed.
func crashedRuns(events []AuditEntry, node string) (runs []period) {
	events = filter(events, func(e AuditEntry) bool { return slices.Equal(e.Action.Nodes, []string{node}) })
	slices.SortStableFunc(events, func(a, b AuditEntry) int { return a.When.Compare(b.When) })
	var started time.Time
	running := true
	for _, e := range events {
		kind := e.Action.Kind
		if running && (kind == Died || kind == Crashed) {
			runs = append(runs, period{started, e.When})
		}
		if slices.Contains([]Kind{Joined, Started, Crashed, Stopped, Died}, kind) {
			started, running = e.When, kind != Stopped && kind != Died
		}
	}
	return runs
}

// findLostSamples notes which of a node's values are unknown (negative) although they are from a run that ended in a crash.
func (s *Series) findLostSamples(values []int64, crashed []period) {
	first := slices.IndexFunc(values, func(v int64) bool { return v >= 0 })
	if first < 0 { // the node never had this queue
		return
	}
	for _, run := range crashed {
		for i, v := range values {
			age := len(values) - 1 - i
			at := s.End.Add(-time.Duration(age) * s.Step)
			mayHaveExisted := i > first || run.to.Sub(at) <= unsavedSamples // an earlier sample would have been saved
			if v < 0 && mayHaveExisted && at.After(run.from) && !at.After(run.to) {
				s.incomplete = append(s.incomplete, age)
			}
		}
	}
}

// hideIncompleteRates makes the rates unknown where findLostSamples has found that they lack a node.
func (s *Series) hideIncompleteRates() {
	for _, rates := range []Values{s.In, s.Out, s.Requeues, s.Timeouts, s.Lost} {
		for _, age := range s.incomplete {
			if age < len(rates) {
				rates[len(rates)-1-age] = math.NaN()
			}
		}
	}
}
