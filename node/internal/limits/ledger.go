package limits

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// askPeriod is the time between two questions to a node that has not said what it holds.
	askPeriod = 100 * time.Millisecond

	// ledgerLife is how long a ledger stays without holders. After that, the next request must wait
	// for all nodes of the topic.
	ledgerLife = 10 * time.Minute
)

// ledger is the coordinator's account of one channel's limits. Only the manager's loop uses it.
type ledger struct {
	manager *Manager
	name    Name

	// term is a random number, never 0, that tells this ledger's grants from those of others.
	term uint64

	// seq is the number of the last grant.
	seq uint64

	// coordinator is the member that ranked first when the ledger began. That is another node if this
	// one only stands in for nodes that cannot reach it. When another ranks first, the ledger is
	// discarded.
	coordinator string

	// limit is the strictest that any holder reports, since their policies may differ.
	limit Limit

	holders []*holder

	// usedAt is when the ledger last had a holder.
	usedAt time.Time

	bucket bucket

	// stale is set while the ledger is in Manager.stale.
	stale bool

	// timer triggers the next plan.
	timer earliestTimer

	// unheard lists the nodes that have yet to say what they hold from an earlier coordinator. Until
	// this census is complete, nothing more is granted.
	unheard []string

	// askedAt is when those nodes were last asked.
	askedAt time.Time

	// censusEnd is when the census gives up on them.
	censusEnd time.Time

	// holdUntil is the time before which no free slot is granted, because a node that has just died
	// may have left deliveries that nobody has reported yet.
	holdUntil time.Time
}

// holder is a node that holds or wants a part of the limits. The first in ledger.holders has waited longest for a turn.
type holder struct {
	id string

	// report is the node's latest, which came at heardAt.
	report  report
	heardAt time.Time

	// grant is the latest for the node, which was last sent at sentAt.
	grant grant

	// pending is set until a report confirms grant. The node gets no other before that.
	pending bool

	sentAt time.Time

	// next is the grant that plan is working out.
	next grant

	// turnSeq and turnAt are the number and time of the grant that began the node's turn: it gave
	// slots to a node that had none.
	turnSeq uint64
	turnAt  time.Time

	// refillSeq is the number of the node's last grant with tokens. The node with the lowest is
	// refilled first.
	refillSeq uint64
}

func newLedger(m *Manager, name Name, now time.Time) *ledger {
	l := &ledger{
		manager: m, name: name, term: rand.Uint64() | 1, coordinator: m.mesh.coordinator(name.Topic, nil),
		bucket: bucket{tokens: 1, filledAt: now},
	}
	l.beginCensus(now)
	return l
}

// beginCensus asks the topic's nodes what they hold from other coordinators.
func (l *ledger) beginCensus(now time.Time) {
	m := l.manager
	l.unheard, l.askedAt = slices.Clone(m.o.Holders(l.name.Topic)), time.Time{}
	l.censusEnd, l.holdUntil = now.Add(patience), m.mesh.settledAt()
}

// receive records a node's report, which may confirm its grant, answer the census or return tokens. A
// new holder that has something from another coordinator starts a census.
func (l *ledger) receive(from string, r report, now time.Time) {
	l.fill(now)
	i := slices.IndexFunc(l.holders, func(h *holder) bool { return h.id == from })
	if i < 0 {
		i, l.holders = len(l.holders), append(l.holders, &holder{id: from})
		if foreign := r.Term != l.term && (r.Slots > 0 || r.Sole || r.Tokens > 0); foreign && len(l.unheard) == 0 {
			l.beginCensus(now) // there has been another coordinator, as during a split
		}
	}
	h := l.holders[i]
	h.report, h.heardAt = r, now
	h.pending = h.pending && (r.Term != l.term || r.Seq < h.grant.Seq)
	if len(l.unheard) > 0 {
		l.bucket.learn(r)
		l.unheard = slices.DeleteFunc(l.unheard, func(id string) bool { return id == from })
	}
	l.bucket.tokens += r.Returned
}

// plan divides the limits by the latest reports, and sends the grants that this takes. It returns false if the ledger
// is no longer needed.
func (l *ledger) plan(now time.Time) bool {
	l.fill(now)
	l.holders = slices.DeleteFunc(l.holders, func(h *holder) bool { return l.isGone(h, now) })
	if len(l.holders) == 0 {
		end := l.usedAt.Add(max(ledgerLife, l.timeFor(1)))
		l.planAt(now, end)
		return now.Before(end)
	}
	l.usedAt, l.limit = now, Limit{}
	for _, h := range l.holders {
		l.limit = Limit{InFlight: stricter(l.limit.InFlight, h.report.Limit.InFlight), Rate: stricter(l.limit.Rate, h.report.Limit.Rate)}
		h.next = grant{Slots: h.slots(), Sole: h.isSole(), Keep: int(h.tokens())}
	}
	if l.continueCensus(now) {
		l.planSlots(now)
		l.planTokens(now)
	}
	for _, h := range l.holders {
		l.send(h, now)
	}
	// A holder that falls silent must be noticed without a report.
	l.planAt(now, now.Add(renewPeriod))
	return true
}

// stricter returns the lower of two limits, where 0 is no limit.
func stricter[T int | float64](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// planAt makes plan run again no later than at.
func (l *ledger) planAt(now, at time.Time) {
	m := l.manager
	l.timer.set(now, at, func() { m.enqueue(func() { m.replan(l) }) })
}

// isGone reports whether a node holds and wants nothing, or has lost its lease.
func (l *ledger) isGone(h *holder, now time.Time) bool {
	if (h.report.isEmpty() && !h.pending) || now.Sub(h.heardAt) >= silenceTime {
		return true
	}
	end, ended := l.manager.mesh.end(h.id)
	if !ended || end.Clean {
		return ended
	}
	freeAt := end.At.Add(strayTime)
	if now.Before(freeAt) {
		l.planAt(now, freeAt)
		return false
	}
	return h.heardAt.Before(freeAt) // gossip may be slow to notice that it is back
}

// continueCensus asks the nodes that have not answered, and reports whether the ledger knows all that is held.
func (l *ledger) continueCensus(now time.Time) (complete bool) {
	m := l.manager
	l.unheard = slices.DeleteFunc(l.unheard, func(id string) bool {
		_, ended := m.mesh.end(id)
		if ended {
			l.holdUntil = m.mesh.settledAt()
		}
		return ended || m.transport.isUnreachable(id) || !now.Before(l.censusEnd)
	})
	if len(l.unheard) == 0 {
		return true
	}
	if now.Sub(l.askedAt) >= askPeriod {
		l.askedAt = now
		for _, id := range l.unheard {
			m.transport.send(id, update{Name: l.name})
		}
	}
	l.planAt(now, l.askedAt.Add(askPeriod))
	return false
}

// send gives a node its next grant if that changes something, or if the node has asked for a renewal. It repeats a
// grant that the node seems to have missed.
func (l *ledger) send(h *holder, now time.Time) {
	r, g := h.report, h.next
	asked := h.heardAt.Sub(h.sentAt) >= renewPeriod/2
	differs := g.Slots != r.Slots || g.Sole != r.Sole || g.Tokens > 0 || (!g.Sole && float64(g.Keep) < r.Tokens)
	switch {
	case !h.pending && (differs || asked):
		l.seq++
		g.Term, g.Seq = l.term, l.seq
		if r.Slots == 0 && g.Slots > 0 {
			h.turnSeq, h.turnAt = g.Seq, now
		}
		if g.Tokens > 0 {
			h.refillSeq = g.Seq
		}
	case asked:
		g = h.grant
	default:
		return
	}
	g.ReportAt = r.At
	h.grant, h.pending, h.sentAt = g, true, now
	l.manager.transport.send(h.id, update{Name: l.name, Grant: &g})
}

// slots returns the most slots that the node may have. Like tokens and isSole, it allows for a grant on its way.
func (h *holder) slots() int {
	if h.pending {
		return max(h.report.Slots, h.grant.Slots)
	}
	return h.report.Slots
}

func (h *holder) tokens() float64 {
	if h.pending {
		return h.report.Tokens + h.grant.Tokens
	}
	return h.report.Tokens
}

func (h *holder) isSole() bool { return h.report.Sole || (h.pending && h.grant.Sole) }
