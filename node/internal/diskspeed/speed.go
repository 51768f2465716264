// Package diskspeed decides whether a node's disk is slow, from the times of its writes. It does not
// know who leads: packages replicas and raftstore act on the Speed that each node gossips.
//
//	system.go   measures the writes and syncs of a files.System
//	meter.go    sums them up for each period
//	speed.go    judges the periods
//	monitor.go  logs and gossips the result, and tests a disk that is in doubt
package diskspeed

import "time"

// Speed is what a node gossips about its disk. An unknown value counts as Usual.
type Speed string

const (
	// Usual says nothing against the disk.
	Usual Speed = ""

	// Quick means that the disk has just proved to be clearly better than a slow one. A node says so only
	// while another one is slow.
	Quick Speed = "quick"

	// Slow means that syncs have been slow for seconds, until just now.
	Slow Speed = "slow"

	// Hung means that writes are waiting, and no sync has ended for seconds.
	Hung Speed = "hung"

	// Recovering means that the disk was slow or hung a short while ago.
	Recovering Speed = "recovering"
)

// IsQuick reports whether the node should take a leadership from a slow one.
func (s Speed) IsQuick() bool { return s == Quick }

// IsSlow reports whether the node should give its leaderships away. One that hangs cannot, and raft replaces it.
func (s Speed) IsSlow() bool { return s == Slow }

// IsSuspect reports whether the node should be given no leadership that another can have.
func (s Speed) IsSuspect() bool { return s == Slow || s == Hung || s == Recovering }

const (
	// period is the time over which syncs are averaged.
	period = 2 * time.Second

	// slowSync and quickSync are the averages from which a period is slow, and below which it is quick.
	// The gap between them keeps the leaders of an evenly slow mesh in their places.
	slowSync  = 100 * time.Millisecond
	quickSync = slowSync / 2

	// slowPeriods is how many slow periods in a row make a slow disk.
	slowPeriods = 3

	// slowFor is how long the disk then counts as slow, so that its node can hand over after a stall.
	slowFor = 10 * time.Second

	// quickAfter is how long a quick disk has had no other period. It exceeds slowFor, so that of
	// disks that recover together, none is quick while another is still slow.
	quickAfter = 2 * slowFor

	// suspectFor is how long a disk stays suspect, so that one which stalls each minute gets nothing back.
	suspectFor = 2 * time.Minute
)

// judge derives a disk's Speed from its periods.
type judge struct {
	// slowInRow counts the slow periods since the last other one.
	slowInRow int

	// slowAt is when the disk was last found slow, and syncTime how long its syncs took then.
	slowAt   time.Time
	syncTime time.Duration

	// quickAt and notQuickAt are the ends of the last period of each kind. One without syncs is neither.
	quickAt, notQuickAt time.Time
}

// add takes the period that has just ended, and returns the disk's Speed.
func (j *judge) add(r reading) Speed {
	if r.syncs > 0 {
		j.record(r.total / time.Duration(r.syncs))
	} else if r.stalled >= period {
		j.record(r.stalled)
	}
	switch {
	case j.slowInRow >= slowPeriods && r.stalled >= slowPeriods*period:
		return Hung
	case time.Since(j.slowAt) < slowFor:
		return Slow
	case time.Since(j.slowAt) < suspectFor:
		return Recovering
	case time.Since(j.quickAt) < 2*period && time.Since(j.notQuickAt) > quickAfter:
		return Quick
	}
	return Usual
}

func (j *judge) record(syncTime time.Duration) {
	now := time.Now()
	if syncTime < quickSync {
		j.quickAt = now
	} else {
		j.notQuickAt = now
	}
	if syncTime < slowSync {
		j.slowInRow = 0
	} else if j.slowInRow++; j.slowInRow >= slowPeriods {
		j.slowAt, j.syncTime = now, syncTime
	}
}
