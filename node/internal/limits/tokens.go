package limits

import (
	"cmp"
	"slices"
	"time"
)

// maxRoundTrip bounds how much a slow network adds to the tokens that may be saved up.
const maxRoundTrip = 200 * time.Millisecond

// bucket holds the tokens of max-rate that no node has. Together with those of the nodes they never exceed one burst.
// While a node is the sole holder, tokens accrue there instead.
type bucket struct {
	tokens float64

	// filledAt is when tokens was last brought up to date.
	filledAt time.Time
}

// learn keeps a new coordinator from granting a token that the last one has granted already.
func (b *bucket) learn(r report) {
	switch {
	case r.Sole:
		b.tokens = 0
	case r.Limit.Rate > 0:
		b.tokens = min(b.tokens, r.SinceDelivery.Seconds()*r.Limit.Rate)
	}
}

// burst returns how many tokens may exist. They have to last until a node has reported and got new ones.
func (l *ledger) burst() float64 {
	return min(burst(l.limit.Rate, burstTime+2*min(l.manager.mesh.RoundTrip, maxRoundTrip)), maxCount)
}

// timeFor returns how long tokens take to accrue.
func (l *ledger) timeFor(tokens float64) time.Duration {
	if l.limit.Rate == 0 {
		return 0
	}
	return time.Duration(tokens/l.limit.Rate*float64(time.Second)) + 1 // rounded up
}

// fill adds the tokens that have accrued since its last call.
func (l *ledger) fill(now time.Time) {
	b := &l.bucket
	if l.limit.Rate > 0 && !slices.ContainsFunc(l.holders, (*holder).isSole) {
		room := l.burst()
		for _, h := range l.holders {
			room -= h.tokens()
		}
		b.tokens = max(min(b.tokens+now.Sub(b.filledAt).Seconds()*l.limit.Rate, room), 0)
	}
	b.filledAt = now
}

// wantsTokens reports whether tokens are all that the node needs to deliver messages.
func (h *holder) wantsTokens() bool {
	r := h.report
	hasSlot := r.Limit.InFlight == 0 || h.next.Slots > r.InFlight
	return r.Limit.Rate > 0 && r.Wanted > 0 && hasSlot && !r.Stalled
}

// planTokens divides max-rate. It follows planSlots, because a node without a free slot has no use for tokens.
func (l *ledger) planTokens(now time.Time) {
	if h := l.holders[0]; len(l.holders) == 1 {
		if h.next.Sole = true; !h.pending && !h.report.Sole {
			h.next.Tokens, l.bucket.tokens = l.bucket.tokens, 0
		}
		return
	}
	for _, h := range l.holders {
		h.next.Sole = false
	}
	if l.limit.Rate == 0 {
		return
	}
	var users, others []*holder
	for _, h := range l.holders {
		if h.wantsTokens() {
			users = append(users, h)
		} else {
			others = append(others, h)
		}
	}
	part := max(int(l.burst())/max(len(users), 1), 1)
	spare := int(l.burst()) / (2 * len(l.holders)) // lets a node deliver its next messages without asking
	if slices.ContainsFunc(users, func(h *holder) bool { return h.tokens() < 1 }) {
		for _, h := range users {
			h.next.Keep = min(h.next.Keep, part)
		}
		for _, h := range others {
			h.next.Keep = 0
		}
		others = nil
	}
	if l.refill(users, func(h *holder) int { return min(part, max(h.report.Wanted, spare)) }) {
		l.refill(others, func(*holder) int { return spare })
	} else if l.bucket.tokens < 1 {
		l.planAt(now, now.Add(l.timeFor(1-l.bucket.tokens)))
	}
}

// refill fills up the tokens of some nodes from the bucket, first of those that have waited longest. It reports whether
// there were enough.
func (l *ledger) refill(nodes []*holder, stock func(*holder) int) (enough bool) {
	slices.SortStableFunc(nodes, func(a, b *holder) int { return cmp.Compare(a.refillSeq, b.refillSeq) })
	lacking := make([]int, len(nodes))
	for i, h := range nodes {
		lacking[i] = stock(h) - h.next.Keep
	}
	enough = true
	for i, n := range divide(int(l.bucket.tokens), lacking) {
		enough = enough && n >= lacking[i]
		if h := nodes[i]; !h.pending { // otherwise its tokens stay in the bucket until it has answered
			h.next.Tokens, h.next.Keep = float64(n), h.next.Keep+n
			l.bucket.tokens -= float64(n)
		}
	}
	return enough
}
