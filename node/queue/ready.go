package queue

import "time"

// zone says how near a consumer is; nearer ones are served first.
type zone uint8

const (
	zoneLocal zone = iota
	regionLocal
	global
	remote // consumers on other nodes
	zones
)

// wakeState says whether a consumer will call Take by itself.
type wakeState uint8

const (
	asleep wakeState = iota // needs a Wake; waits in line if it has room
	woken                   // has had a Wake, and is expected to call Take
	awake                   // will call Take again by itself, or was woken long ago
)

// ready holds the waiting consumers, in one line for each zone, and counts those that were woken.
//
// No wake-up is lost: whenever messages are waiting, the channel may deliver and a consumer is in line, another consumer is woken or
// awake. That one calls Take, and every critical section (put, take, finish, leave) ends with unlockAndDispatch, which wakes the next in line
// while there are more messages than woken consumers. So one put wakes one consumer, and a take that leaves messages behind wakes one
// more.
//
// A woken consumer may be stuck in a write to a dead peer. So while others wait in line an alarm is set, and a consumer that
// has not taken by then no longer counts as woken.
type ready struct {
	lines   [zones]line
	watched bool // the alarm is set for wakeTimeout
}

const (
	wakeTimeout = 10 * time.Millisecond

	// nearZoneTimeouts is how many such timeouts a consumer gets before a farther zone is served. A busy machine may not run it within one.
	nearZoneTimeouts = 100
)

// line holds the waiting consumers of one zone, as a ring with a sentinel entry.
type line struct {
	sentinel lineEntry
	count    int32
	woken    int32 // consumers of the zone that were woken
}

type lineEntry struct {
	consumer   *Subscription
	prev, next *lineEntry
}

func (r *ready) init() {
	for z := range r.lines {
		ends := &r.lines[z].sentinel
		ends.prev, ends.next = ends, ends
	}
}

// quota returns a consumer's fair share of the waiting messages, among the ready consumers in its own or a nearer zone.
func (r *ready) quota(waiting int, z zone) int {
	takers := 1
	for n := range z + 1 {
		takers += int(r.lines[n].count + r.lines[n].woken)
	}
	return (waiting + takers - 1) / takers
}

// capacity returns how many messages the consumers in line would take, up to maximum.
func (r *ready) capacity(maximum int) int {
	sum := 0
	for z := range r.lines {
		for p := r.lines[z].sentinel.next; p.consumer != nil && sum < maximum; p = p.next {
			sum += p.consumer.capacity()
		}
	}
	return min(sum, maximum)
}

// setWakeState sets a consumer's state. The consumer is in its zone's waiting line exactly while it is asleep and has
// capacity.
func (s *Subscription) setWakeState(state wakeState) {
	l, entry := &s.channel.ready.lines[s.zone], &s.entry
	if s.wakeState == woken {
		l.woken--
	}
	if state == woken {
		l.woken++
	}
	s.wakeState = state
	waits := state == asleep && s.capacity() > 0
	switch {
	case waits && entry.consumer == nil:
		*entry = lineEntry{s, l.sentinel.prev, &l.sentinel}
		entry.prev.next, entry.next.prev = entry, entry
		l.count++
	case !waits && entry.consumer != nil:
		entry.prev.next, entry.next.prev = entry.next, entry.prev
		*entry = lineEntry{}
		l.count--
	}
}

// capacityChanged adds the consumer to the waiting line or removes it, as its capacity requires. c.mu is held.
func (s *Subscription) capacityChanged() { s.setWakeState(s.wakeState) }

// nextToWake picks the nearest consumer in line and marks it as woken. It returns nil if enough are woken for the waiting
// messages. While others stay in line it sets the alarm, in case a woken consumer is stuck.
func (c *Channel) nextToWake(waiting int) *Subscription {
	r := &c.ready
	var next *Subscription
	inLine, taking := int32(0), int32(0)
	for z := range r.lines {
		l := &r.lines[z]
		if next == nil {
			next = l.sentinel.next.consumer
		}
		inLine, taking = inLine+l.count, taking+l.woken
	}
	if next != nil && int(taking) < waiting {
		next.setWakeState(woken)
		next.overdue = 0
		inLine--
	} else {
		next = nil
	}
	if inLine > 0 && !r.watched {
		r.watched = true
		_, now := c.contents.clock()
		c.contents.alarm.set(now, now+int64(wakeTimeout))
	}
	return next
}

// expireWakeups stops counting on consumers that were woken and have not called Take, so that others are woken instead.
// A consumer gets more time if a farther zone would take its place, because it may only be waiting for the CPU.
func (c *Channel) expireWakeups() {
	c.ready.watched = false
	next := zoneLocal // the nearest zone with a consumer in line
	for next < remote && c.ready.lines[next].count == 0 {
		next++
	}
	for _, s := range c.consumers {
		if s.wakeState != woken {
			continue
		}
		s.overdue++
		onlyFartherOnesWait := next > s.zone && next != remote
		if !onlyFartherOnesWait || s.overdue >= nearZoneTimeouts {
			s.setWakeState(awake)
		}
	}
}
