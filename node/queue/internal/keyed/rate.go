package keyed

import (
	"container/heap"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/minheap"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// key-rate keeps the deliveries of a key one interval apart. A key's time is taken when a consumer
// gets the message, because a message may wait for a consumer long after it got its permit. A lane
// grants no permit before its time, so it stands in no other key's way. A message that reaches a
// consumer by another way, such as a retry, is stopped there and goes back to the front of its lane.

const (
	// Timers are about a millisecond late, which would cost a high rate much of its deliveries. So a
	// key with less than shortInterval between its deliveries may make up for catchUp of lateness.
	shortInterval = int64(50 * time.Millisecond)
	catchUp       = int64(10 * time.Millisecond)

	// minRotation is the least time between two rotations of the pacer's maps. If it is shorter, a
	// high rate makes new maps all the time; if it is longer, they keep more keys.
	minRotation = int64(time.Second)
)

// pacer knows when each key may have its next delivery. All times are on the channel's clock.
type pacer struct {
	// interval is the time between two deliveries of one key, in nanoseconds.
	interval int64

	// recent and older hold the times of the last deliveries by key, since rotatedAt and before it.
	// They are not in the lanes, which end with their last message. Dropping a whole map needs no
	// search, and frees its memory, which deleting its entries would not.
	recent, older map[uint64]int64
	rotatedAt     int64

	// waiting holds the lanes that wait for nothing but their time, the earliest first.
	waiting minheap.Of[wakeup]
}

// pacing is the part of a lane that belongs to key-rate.
type pacing struct {
	// wakesAt is the latest time for which the lane has had to wait, or 0.
	wakesAt int64

	// last is the message that was delivered last. Only that one can give its time back.
	last message.ID

	// late is set if that delivery came long after wakesAt, so that something other than the rate
	// holds the key back.
	late bool
}

// setRate follows a policy's key-rate. The times of the last deliveries stay, so a new rate counts
// from them.
func (ls *lanes) setRate(r policy.Rate) {
	switch p := ls.pacer; {
	case r.Count == 0 && p == nil, r.Count > 0 && p != nil && p.interval == intervalOf(r):
		return
	case r.Count == 0:
		ls.pacer = nil
	case p == nil:
		ls.pacer = &pacer{interval: intervalOf(r)}
	default:
		p.interval, p.waiting = intervalOf(r), nil
	}
	for _, l := range ls.byKey {
		l.wakesAt, l.late = 0, false
		ls.markChanged(l)
	}
}

func intervalOf(r policy.Rate) int64 { return max(int64(r.Per)/r.Count, 1) }

// next returns the earliest time for a key's next delivery. If it has had none lately, that is now.
func (p *pacer) next(key uint64, now int64) int64 {
	last, found := p.recent[key]
	if !found {
		last, found = p.older[key]
	}
	if !found {
		return now
	}
	return last + p.interval
}

// record notes the time of a key's last delivery.
func (p *pacer) record(key uint64, at, now int64) {
	if p.recent == nil {
		if p.older == nil {
			p.rotatedAt = now
		}
		p.recent = map[uint64]int64{}
	}
	p.recent[key] = at
}

// bytes returns about how much memory the times take. p may be nil.
func (p *pacer) bytes() int {
	const timeCost = 32
	if p == nil {
		return 0
	}
	return (len(p.recent) + len(p.older)) * timeCost
}

// tolerance is how long after its time a delivery still counts as keeping up with the rate.
func (p *pacer) tolerance() int64 { return max(p.interval/2, shortInterval) }

// awaitsRate reports whether it is too early for a key's next delivery. If so, it arranges for the
// lane to be looked at in time.
func (ls *lanes) awaitsRate(l *lane) bool {
	p := ls.pacer
	if p == nil {
		return false
	}
	now, _ := ls.channel.Clock()
	next := p.next(l.hash, now)
	if next > now && next != l.wakesAt {
		l.wakesAt = next
		heap.Push(&p.waiting, wakeup{l.hash, next})
	}
	return next > now
}

// spendRate counts a delivery against its key's rate. It returns false, and counts nothing, if that
// is too early.
func (ls *lanes) spendRate(l *lane, id message.ID) bool {
	p := ls.pacer
	now, _ := ls.channel.Clock()
	next, at := p.next(l.hash, now), now
	if next > now {
		return false
	}
	if p.interval < shortInterval {
		at = max(next, now-catchUp)
	}
	p.record(l.hash, at, now)
	l.last, l.late = id, l.wakesAt != 0 && now > l.wakesAt+p.tolerance()
	return true
}

// Recorded moves a key's time on if the journal was slow to record its delivery, or the next one
// would follow too closely. The usual wait is left out, because it delays all deliveries alike and
// would only lower the rate.
func (ls *lanes) Recorded(batch []message.Message) {
	p := ls.pacer
	if p == nil || p.interval < shortInterval {
		return
	}
	now, _ := ls.channel.Clock()
	at := now - p.interval/10
	for i := range batch {
		if l := ls.permitted[idOf(&batch[i])]; l != nil && p.next(l.hash, now) < at+p.interval {
			p.record(l.hash, at, now)
			ls.markChanged(l)
		}
	}
}

// Undelivered gives a key the time of a delivery back that has reached no consumer, unless the key
// has had another one since.
func (ls *lanes) Undelivered(id message.ID, origin message.Origin) {
	p, l := ls.pacer, ls.permitted[copyID{id, origin}]
	if p == nil || l == nil || l.last != id {
		return
	}
	now, _ := ls.channel.Clock()
	l.last = 0
	p.record(l.hash, p.next(l.hash, now)-2*p.interval, now) // the delivery before it was no later than that
}

// wakePaced marks the lanes whose time has come, and forgets the times that hold no key back any more.
func (ls *lanes) wakePaced() {
	p := ls.pacer
	now, _ := ls.channel.Clock()
	for n := 0; n < maxWoken && len(p.waiting) > 0 && p.waiting[0].due <= now; n++ {
		if l := ls.byKey[p.waiting[0].key]; l != nil {
			ls.markChanged(l)
		}
		heap.Pop(&p.waiting)
	}
	if now >= p.forgetsAt() {
		p.recent, p.older, p.rotatedAt = nil, p.recent, now
		if len(p.waiting) == 0 {
			p.waiting = nil
		}
	}
}

// forgetsAt returns when the older times are all more than an interval ago.
func (p *pacer) forgetsAt() int64 { return p.rotatedAt + max(p.interval, minRotation) }

// setTimer makes the channel call Advance when wakePaced has something to do.
func (p *pacer) setTimer(c Channel) {
	now, _ := c.Clock()
	if len(p.waiting) > 0 {
		c.WakeAt(now, p.waiting[0].due)
	}
	if p.recent != nil || p.older != nil {
		c.WakeAt(now, p.forgetsAt())
	}
}

// holdsBack reports whether the rate is what the messages of a lane wait for. It is not if the
// consumers are slower than the rate, although the lane then waits for a moment after each delivery
// too. p may be nil.
func (p *pacer) holdsBack(l *lane, now int64) bool {
	if p == nil || l.wakesAt == 0 {
		return false
	}
	keepsUp := !l.late && now < l.wakesAt+p.interval+p.tolerance()
	return keepsUp || l.wakesAt > now+int64(time.Second)
}

// Paced counts the messages that key-rate holds back.
func (ls *lanes) Paced() (n int64) {
	if ls.pacer == nil {
		return 0
	}
	now, _ := ls.channel.Clock()
	for _, l := range ls.byKey {
		if ls.pacer.holdsBack(l, now) {
			n += int64(l.waiting())
		}
	}
	return min(n, ls.Parked()-ls.NotDue())
}
