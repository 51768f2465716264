package attempts

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// A delivery has no id. Its number may repeat, as after a postponement, a replay or a crash, and those
// are the cases that users ask about. So two reports count as one delivery only if they come from
// different roles, and agree about its number, worker and time.

// MaxPerMessage is how many attempts of a message are shown for one channel.
const MaxPerMessage = 20

// timeSlack is by how much two nodes may disagree about a time, because messages and answers take a
// while between them.
const timeSlack = 2 * time.Second

// answerCameLate is the error of a delivery that its worker has finished too late.
const answerCameLate = "the worker finished it, but the node that stores it did not learn that in time"

// Received is a Report at the node that has asked for it.
type Received struct {
	Report

	// From is the name of the node that has sent it.
	From string

	// Node is the name of the worker's node, or empty if that is not known.
	Node string

	// Began is when the delivery began, on the asking node's clock.
	Began time.Time
}

func (r *Received) ended() time.Time { return r.Began.Add(r.Took) }

// merged is a delivery with all that is known about it so far.
type merged struct {
	Received

	// joined holds the reports that were added to the first.
	joined []*Received
}

// Merge returns the latest deliveries of one message in one channel, each once, the oldest first.
func Merge(reports []Received) []Received {
	var all []*merged
	for _, role := range []Role{Direct, Source, Adopted} {
		rest := slices.DeleteFunc(slices.Clone(reports), func(r Received) bool { return r.Role != role })
		// Reports that agree about the outcome go first, because quick repeats are too close in time.
		for _, needsSameOutcome := range []bool{true, false} {
			rest = slices.DeleteFunc(rest, func(r Received) bool { return joinNearest(all, &r, needsSameOutcome) })
		}
		for _, r := range rest {
			all = append(all, &merged{Received: r})
		}
	}
	list := make([]Received, len(all))
	for i, m := range all {
		list[i] = m.Received
	}
	sortByStart(list)
	return list[max(len(list)-MaxPerMessage, 0):]
}

// joinNearest adds a report to the delivery that it fits best, and reports whether it fits any.
func joinNearest(all []*merged, r *Received, needsSameOutcome bool) bool {
	var nearest *merged
	distance := func(m *merged) time.Duration { return m.Began.Sub(r.Began).Abs() }
	for _, m := range all {
		fits := m.fits(r) && (!needsSameOutcome || m.Outcome == r.Outcome)
		if fits && (nearest == nil || distance(m) < distance(nearest)) {
			nearest = m
		}
	}
	if nearest != nil {
		nearest.join(r)
	}
	return nearest != nil
}

// fits reports whether r, from a node that is farther from the worker, may describe the same delivery.
func (m *merged) fits(r *Received) bool {
	otherWorker := !m.IsStandIn && !r.IsStandIn && m.Worker != r.Worker
	otherNode := m.Node != "" && r.Node != "" && m.Node != r.Node
	hasReported := slices.ContainsFunc(m.joined, func(j *Received) bool { return j.From == r.From && j.Role == r.Role })
	switch {
	case m.Attempt != r.Attempt || otherWorker || otherNode || hasReported:
		return false
	case r.Role == Adopted: // it may have ended long before the failover
		return m.Began.Sub(r.Began) <= timeSlack
	}
	return m.Began.Sub(r.ended()) <= timeSlack && r.Began.Sub(m.ended()) <= timeSlack
}

// join adds the report of the node that stores the message. That node decides what becomes of the
// message, but the worker's node knows better why it failed.
func (m *merged) join(r *Received) {
	m.joined = append(m.joined, r)
	m.IsInFlight = r.IsInFlight
	if r.Role == Source { // it has seen the other attempts too, so its clock puts them in order
		m.From, m.Began = r.From, r.Began
	}
	switch {
	case r.Outcome == api.AttemptRunning || r.Outcome == m.Outcome:
	case m.Outcome == api.AttemptFinished && !r.IsInFlight:
		m.Outcome, m.Error = r.Outcome, answerCameLate
	case m.Outcome == api.AttemptRunning, m.Outcome == api.AttemptTakenBack, r.Outcome == api.AttemptCutOff:
		m.Outcome, m.Error = r.Outcome, r.Error
		m.Took = max(r.ended().Sub(m.Began), 0)
	}
}

// sortByStart sorts deliveries by when they began. Where the times of two nodes are too close to tell,
// the lower number comes first.
func sortByStart(list []Received) {
	slices.SortFunc(list, func(a, b Received) int { return cmp.Or(a.Began.Compare(b.Began), cmp.Compare(a.Attempt, b.Attempt)) })
	isSwapped := func(a, b *Received) bool {
		return a.Attempt > b.Attempt && a.From != b.From && b.Began.Sub(a.Began) <= timeSlack
	}
	for i := range list {
		for k := i; k > 0 && isSwapped(&list[k-1], &list[k]); k-- {
			list[k-1], list[k] = list[k], list[k-1]
		}
	}
}
