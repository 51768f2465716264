package limits

import (
	"math"
	"time"
)

// Lease is this node's part of one channel's limits. The channel's lock guards it.
type Lease struct {
	// manager is nil if the lease always has the whole limit.
	manager *Manager

	name    Name
	channel Channel

	// limit is that of the whole mesh, by this node's policy.
	limit Limit

	// queued is set while a visit of the manager is pending, so that Changed asks for only one.
	queued bool

	closed bool

	// slots is this node's part of max-in-flight.
	slots int

	// tokens is how many deliveries max-rate allows this node, as of filledAt.
	tokens float64

	// sole is set if no other node has work. Tokens then accrue here, and do not come from the coordinator.
	sole bool

	// filledAt is when tokens was last brought up to date.
	filledAt time.Time

	// standalone is set while the node is alone, and holds the whole limit without a coordinator.
	standalone bool

	// expires is when the lease stops allowing deliveries, unless a grant renews it or it is standalone.
	expires time.Time

	// spent is set if the channel has delivered since the last call of Allow, which then records the time.
	spent bool

	// served is set if the node has delivered since it last had no slot, so that its turn may end.
	served bool

	// deliveredAt is about when the channel last delivered a message.
	deliveredAt time.Time

	// busyAt is when the channel last had work. The lease is given back idleTime later.
	busyAt time.Time

	// offeredAt is since when the lease has allowed a waiting message that no consumer took, or zero.
	// After offerTime the node reports that it is stalled.
	offeredAt time.Time

	// coordinator is the id of the node that gets the reports.
	coordinator string

	// term and seq identify the last grant that was applied, so that a repeated one adds no tokens.
	term, seq uint64

	// returned counts the tokens that the next report gives back.
	returned float64

	// reported is the last report, which was sent at reportedAt. An equal one is sent only to renew
	// the lease.
	reported   report
	reportedAt time.Time

	// timer triggers that renewal.
	timer earliestTimer
}

// Allowance says how many messages a channel may deliver now, and why not more.
type Allowance struct {
	Count int

	// Binds is set if it is the limit that bounds Count. It is false if the node has not asked for
	// more, because no consumer would take it.
	Binds bool

	// ByRate is set if Count was checked against max-rate, because max-in-flight had room. With a
	// Count of 0, it tells which of the two holds the channel back.
	ByRate bool

	// Wait is the time until the next token accrues here. It is 0 if Count is above 0, or if the
	// channel must wait for an answer or a grant instead.
	Wait time.Duration
}

// SetLimit changes the limit for the whole mesh.
func (l *Lease) SetLimit(limit Limit) {
	if limit = limit.bounded(); limit == l.limit {
		return
	}
	l.fill(time.Now())
	if l.limit.Rate == 0 && l.sole { // a new rate limit allows one delivery at once
		l.tokens = 1
	}
	l.limit = limit
	if l.manager == nil {
		l.makeStandalone(time.Now())
	}
	l.Changed()
}

// Allow returns how many messages the channel may deliver besides those in flight. The channel calls it whenever its
// Use may have changed. waiting says whether it has messages to deliver.
func (l *Lease) Allow(inFlight int, waiting bool) Allowance {
	now := time.Now()
	if l.spent {
		l.spent, l.served, l.deliveredAt, l.busyAt, l.offeredAt = false, true, now, now, time.Time{}
	}
	switch dormant := l.isDormant(); {
	case dormant && !waiting && inFlight == 0:
	case dormant && waiting && !l.queued && l.manager.o.Alone():
		l.makeStandalone(now)
		l.Changed()
	case !l.standalone && !l.hasAll(now):
		l.Changed()
	}
	return l.allowance(inFlight, now)
}

// isDormant reports whether the node holds nothing, and has asked for nothing.
func (l *Lease) isDormant() bool { return !l.standalone && l.reported.isEmpty() }

// hasAll reports whether the node holds the whole limit, so that the coordinator need not hear how it is used.
func (l *Lease) hasAll(now time.Time) bool {
	return l.sole && l.slots >= l.limit.InFlight && now.Before(l.expires)
}

// allowance returns how many more deliveries the node's slots and tokens allow now. An expired lease
// allows none.
func (l *Lease) allowance(inFlight int, now time.Time) Allowance {
	a := Allowance{Count: math.MaxInt32, Binds: l.standalone || l.reported.Wanted > 0}
	if l.limit.InFlight > 0 {
		a.Count = max(min(l.slots, l.limit.InFlight)-inFlight, 0)
	}
	if l.limit.Rate > 0 && a.Count > 0 {
		l.fill(now)
		a.Count, a.ByRate = int(min(max(l.tokens, 0), float64(a.Count))), true
		if a.Count == 0 && l.sole {
			a.Wait = time.Duration((1-l.tokens)/l.limit.Rate*float64(time.Second)) + 1 // rounded up
		}
	}
	if !l.standalone && !now.Before(l.expires) {
		a.Count, a.Wait = 0, 0
	}
	return a
}

// fill adds the tokens that have accrued since its last call.
func (l *Lease) fill(now time.Time) {
	if rate := l.limit.Rate; l.sole && rate > 0 {
		l.tokens = min(l.tokens+now.Sub(l.filledAt).Seconds()*rate, burst(rate, burstTime))
	}
	l.filledAt = now
}

// Spend counts deliveries against the rate, or takes them back if n is negative.
func (l *Lease) Spend(n int) {
	l.spent = l.spent || n > 0
	if l.limit.Rate > 0 {
		l.tokens -= float64(n)
	}
}

// Strand gives up the slots of n deliveries that have just become strays. They would otherwise be used again at once.
func (l *Lease) Strand(n int) {
	if l.manager != nil {
		l.slots = max(l.slots-n, 0)
		l.Changed()
	}
}

// Changed makes the manager visit the channel soon. Allow calls it where necessary, but does not see strays.
func (l *Lease) Changed() {
	if l.manager != nil && !l.queued {
		l.queued = true
		l.manager.enqueue(func() { l.manager.visit(l, nil) })
	}
}

// Close gives the lease back, when the channel ends or has no limits any more.
func (l *Lease) Close() {
	l.closed = true
	l.Changed()
}

// makeStandalone makes the node hold the whole limit without a coordinator.
func (l *Lease) makeStandalone(now time.Time) {
	l.fill(now)
	if !l.sole {
		l.tokens = max(l.tokens, min(1, now.Sub(l.deliveredAt).Seconds()*l.limit.Rate))
	}
	l.standalone, l.slots, l.sole, l.reported = true, l.limit.InFlight, true, report{}
}

// apply takes what a grant gives or leaves. A grant that is repeated only renews the lease.
func (l *Lease) apply(g grant, now time.Time) {
	l.expires = l.manager.began.Add(min(g.ReportAt, now.Sub(l.manager.began)) + leaseTime)
	if g.Term == l.term && g.Seq <= l.seq {
		return
	}
	l.fill(now)
	l.served = l.served && l.slots > 0
	l.term, l.seq, l.slots, l.sole = g.Term, g.Seq, g.Slots, g.Sole
	l.tokens += g.Tokens
	if !g.Sole {
		l.keepTokens(g.Keep)
	}
}

// keepTokens gives back the tokens beyond n, and any fraction.
func (l *Lease) keepTokens(n int) {
	kept := math.Floor(min(l.tokens, float64(n)))
	l.returned, l.tokens = l.returned+l.tokens-kept, kept
}

// release gives everything back.
func (l *Lease) release(now time.Time) {
	l.fill(now)
	l.slots, l.sole = 0, false
	l.keepTokens(0)
}

// describe returns what the coordinator has to know now. A lease that has expired or is idle is released first.
func (l *Lease) describe(u Use, now time.Time) report {
	if !now.Before(l.expires) {
		l.tokens, l.sole = 0, false // the coordinator may have replaced them
		l.release(now)
	}
	switch {
	case u.Waiting == 0 || l.allowance(u.InFlight, now).Count == 0:
		l.offeredAt = time.Time{}
	case l.offeredAt.IsZero():
		l.offeredAt = now
	}
	stalled := !l.offeredAt.IsZero() && now.Sub(l.offeredAt) >= offerTime
	r := report{
		Limit: l.limit, Term: l.term, Seq: l.seq, InFlight: u.InFlight, Wanted: l.wanted(u, stalled),
		Strays: u.Strays, Adopted: u.Adopted, Recovering: u.Recovering,
	}
	if !r.isEmpty() {
		l.busyAt = now
	}
	if now.Sub(l.busyAt) >= idleTime {
		l.release(now)
	}
	l.fill(now)
	r.Slots, r.Tokens, r.Sole, r.Served, r.Stalled = l.slots, l.tokens, l.sole, l.served || stalled, stalled
	return r
}

// wanted returns how many more messages the channel would deliver without limits. It cannot know how much room
// consumers have with a relay. So it counts on them until they leave a message unused, and then asks for only one.
func (l *Lease) wanted(u Use, stalled bool) int {
	room := u.Room
	switch {
	case u.Relayed && stalled:
		room++
	case u.Relayed:
		room = u.Waiting
	}
	// With this cap, the changing length of a long backlog causes no reports.
	enough := max(l.limit.InFlight, int(min(burst(l.limit.Rate, time.Second), maxCount)))
	return min(u.Waiting, room, enough, maxCount)
}

// mustReport reports whether a report must go to the coordinator.
func (l *Lease) mustReport(r report, now time.Time) bool {
	last := l.reported
	switch {
	case l.returned > 0:
		return true
	case r.isEmpty():
		return !last.isEmpty()
	case r.Sole:
		last.Tokens = r.Tokens // they accrue all the time
	}
	return r != last || now.Sub(l.reportedAt) >= renewPeriod
}

// send reports to the coordinator.
func (l *Lease) send(r report, to string, now time.Time) {
	l.reported, l.reportedAt = r, now
	r.Returned, l.returned = l.returned, 0
	r.At, r.SinceDelivery = now.Sub(l.manager.began), now.Sub(l.deliveredAt)
	l.manager.transport.send(to, update{Name: l.name, Report: &r})
}

// follow brings the lease up to date with the channel's use, the members and an update from another node, which may be
// nil. It reports to the coordinator if necessary.
func (l *Lease) follow(u Use, in *update, now time.Time) {
	m := l.manager
	if m.isAlone() {
		if !l.isDormant() || u.Waiting+u.InFlight+u.Strays > 0 { // a node that is joining only seems alone
			l.makeStandalone(now)
			l.slots = max(l.slots-max(u.Strays-u.Adopted, 0), 0)
		}
		return
	}
	if l.standalone { // the coordinator will confirm what the node holds, or take it away
		l.standalone, l.expires = false, now.Add(leaseTime)
	}
	coordinator := m.mesh.coordinator(l.name.Topic, m.transport.isUnreachable)
	if coordinator != l.coordinator {
		l.coordinator, l.reportedAt = coordinator, time.Time{}
	}
	r := l.describe(u, now)
	switch {
	case in == nil:
	case in.from == coordinator:
		if in.Grant != nil {
			l.apply(*in.Grant, now)
			r = l.describe(u, now)
		}
		l.send(r, coordinator, now)
	case in.Grant == nil && r.isEmpty() && l.reported.isEmpty():
		l.send(r, in.from, now) // a node that holds or wants something answers only its own coordinator
	}
	if l.mustReport(r, now) {
		l.send(r, coordinator, now)
	}
	if !r.isEmpty() {
		l.timer.set(now, l.reportedAt.Add(renewPeriod), func() { m.enqueue(func() { m.visit(l, nil) }) })
	}
}
