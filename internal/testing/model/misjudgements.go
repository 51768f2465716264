package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A node estimates its workers from their answers and from reports, and is known to get that wrong in four ways. They all
// break the promise "idle". They get a name of their own, so that a search can count them apart. Each needs its cause in the
// history of the run, and none explains that a worker stays without jobs. The simulation has a script for each.

// Misjudged is the promise of a breach that a known misjudgement explains.
const Misjudged = "misjudged"

// reportWrongChoice records that a job went to a busy worker, while an idle one got too few for its room.
func (m *Model) reportWrongChoice(d doubt, got, room int) {
	detail := fmt.Sprintf("%s/%s sent %s at %v to a worker on node %d that had %d jobs, while an idle one on node %d got %d",
		d.busy.Topic, d.busy.Channel, d.job, d.at, d.busy.Node, d.ahead, d.idle.Node, got)
	switch {
	case got == 0 && d.seemsToHaveHandlers():
		detail += "; the busy one may seem to have several handlers"
	case 2*got >= room && d.roomMayBeStale():
		detail += "; the sender may know only a part of its room"
	case got > 0 && d.seemsSlow():
		detail += "; the idle one may seem slow, because an earlier job had queued"
	case d.lostGrantToFilter():
		detail += "; the filter may have left out the jobs that were meant for it"
	default:
		m.Broken("idle", "%s", detail)
		return
	}
	if got == 0 {
		d.idle.passedOver = append(d.idle.passedOver, d.at)
	}
	m.sharing.misjudged = cmp.Or(m.sharing.misjudged, &Breach{Misjudged, detail, m.now()})
}

// seemsToHaveHandlers reports whether the busy worker may seem to have a free handler. Jobs that it runs within one round
// trip look as if they had run at once. That explains a job for each of those handlers, and only beside a worker of another
// node, because a node always prefers its own idle one.
func (d doubt) seemsToHaveHandlers() bool {
	roundTrip, jobs := d.busy.m.sharing.detour/2, d.busy.arrivals[:d.busy.answered]
	handlers, first := 0, 0
	for last, job := range jobs {
		for job.answered-jobs[first].answered > roundTrip {
			first++
		}
		handlers = max(handlers, last-first+1)
	}
	return d.idle.Node != d.busy.Node && handlers > 1 && d.ahead <= handlers && len(d.idle.passedOver) < handlers
}

// roomMayBeStale reports whether the sender may still count on the room that the idle worker had during an earlier job. A node
// reports more room only once that has more than doubled.
func (d doubt) roomMayBeStale() bool { return d.idle.Node != d.sender && d.lastJobOf(d.idle) >= 0 }

// seemsSlow reports whether the idle worker may seem slow, because its last job from the sender waited behind another. The
// sender has one estimate for all workers of another node, so there the job may be that of any of them.
func (d doubt) seemsSlow() bool {
	return slices.ContainsFunc(d.idle.pool.workers, func(w *Worker) bool {
		sameEstimate := w == d.idle || (w.Node == d.idle.Node && w.Node != d.sender)
		last := d.lastJobOf(w)
		return sameEstimate && last > 0 && w.arrivals[last-1].answered > w.arrivals[last].at
	})
}

// lastJobOf returns the index of the last job that a worker had from the sender before this burst, or -1.
func (d doubt) lastJobOf(w *Worker) int {
	earlier := w.arrivals[:len(w.arrivals)-len(w.since(d.at-w.m.sharing.news))]
	for i, job := range slices.Backward(earlier) {
		if job.sender == d.sender {
			return i
		}
	}
	return -1
}

// lostGrantToFilter reports whether the idle worker's own node has just filtered a job. It divides a burst before it filters
// it, so a worker's part can turn out empty. That explains one burst.
func (d doubt) lostGrantToFilter() bool {
	w, sameBurst := d.idle, d.at-d.idle.m.sharing.news
	filtered, has := w.pool.filtered[d.sender]
	return w.Node == d.sender && has && filtered >= sameBurst && (len(w.passedOver) == 0 || w.passedOver[0] >= sameBurst)
}

// noteFiltered records that a node's filter has left a job out.
func (s *sharing) noteFiltered(ch *channel, node int, now time.Duration) {
	if c := s.pools[ch]; c != nil {
		c.filtered[node] = now
	}
}
