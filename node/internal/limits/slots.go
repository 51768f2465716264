package limits

import (
	"slices"
	"time"
)

// held returns the part of max-in-flight that no other node can have. A slot that was taken away is free only when its
// message has been answered.
func (h *holder) held() int { return max(h.slots(), h.report.InFlight) }

// need returns how many slots the node could use.
func (h *holder) need() int { return h.report.InFlight + h.report.Wanted }

// planSlots divides max-in-flight. Nodes that hold more than their fair part lose slots, and the others get those that
// are free.
func (l *ledger) planSlots(now time.Time) {
	if l.limit.InFlight == 0 {
		return
	}
	held, strays, starving, short := 0, 0, 0, false
	for _, h := range l.holders {
		held += h.held()
		strays += h.report.Strays - h.report.Adopted
		short = short || (h.report.Wanted > 0 && h.need() > h.slots())
		if h.report.Wanted > 0 && h.held() == 0 {
			starving++
		}
	}
	total := max(l.limit.InFlight-max(strays, 0), 0)
	free := total - held
	if !short && free >= 0 && len(l.holders) > 1 {
		return
	}

	fair := l.fairParts(total)
	lacking := make([]int, len(fair))
	for i, h := range l.holders {
		// Fair parts alone would let a node starve beside slots that hang in long jobs.
		if starving > max(free, 0) && h.held() > 0 && l.hasHadTurn(h, now) {
			fair[i] = min(fair[i], h.held()-1)
		}
		h.next.Slots = max(min(fair[i], h.held()+min(free, 0)), 0)
		lacking[i] = fair[i] - h.next.Slots
	}
	if l.mayGrow(now) {
		l.grow(free, lacking)
	}
	l.rotate()
}

// fairParts divides slots by need. Those that nobody needs go to the busy nodes, which then need not ask for each one.
func (l *ledger) fairParts(total int) []int {
	needs, spares := make([]int, len(l.holders)), make([]int, len(l.holders))
	for i, h := range l.holders {
		if needs[i] = h.need(); needs[i] > 0 || len(l.holders) == 1 {
			spares[i] = total
		}
	}
	parts := divide(total, needs)
	for _, n := range parts {
		total -= n
	}
	for i, n := range divide(total, spares) {
		parts[i] += n
	}
	return parts
}

// isServed reports whether the node has delivered a message since its turn began, or has found no consumer for one.
func (h *holder) isServed() bool { return h.report.Served && h.report.Seq >= h.turnSeq }

// hasHadTurn reports whether a node must make way for one that has no slot.
func (l *ledger) hasHadTurn(h *holder, now time.Time) bool {
	if end := h.turnAt.Add(turnTime); now.Before(end) {
		l.planAt(now, end)
		return false
	}
	return h.isServed()
}

// mayGrow reports whether the slots that seem free surely are. After a failover, deliveries may be uncounted.
func (l *ledger) mayGrow(now time.Time) bool {
	if now.Before(l.holdUntil) {
		l.planAt(now, l.holdUntil)
		return false
	}
	return !slices.ContainsFunc(l.holders, func(h *holder) bool { return h.report.Recovering })
}

// grow gives free slots to the nodes that lack some, and first one to each node that has none.
func (l *ledger) grow(free int, lacking []int) {
	for i, h := range l.holders {
		if free > 0 && lacking[i] > 0 && h.held() == 0 {
			h.next.Slots++
			lacking[i]--
			free--
		}
	}
	for i, n := range divide(free, lacking) {
		l.holders[i].next.Slots += n
	}
}

// rotate moves the nodes whose turn ends to the back of the line.
func (l *ledger) rotate() {
	var done []*holder
	l.holders = slices.DeleteFunc(l.holders, func(h *holder) bool {
		ends := !h.pending && h.isServed() && h.report.Slots > 0 && h.next.Slots == 0
		if ends {
			done = append(done, h)
		}
		return ends
	})
	l.holders = append(l.holders, done...)
}
