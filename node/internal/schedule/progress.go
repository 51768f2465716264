package schedule

import (
	"fmt"
	"hash/crc64"
	"time"
)

// progress is what a home remembers of a topic's schedule.
type progress struct {
	// plan is a checksum of the stored schedule, by which a changed one is noticed, or noPlan.
	plan uint64

	// through is the time up to which no tick is owed, in Unix seconds.
	through int64
}

// noPlan stands for a schedule that has ended, or has never begun.
const noPlan = 0

const progressForm = "%x %d"

func (p progress) String() string { return fmt.Sprintf(progressForm, p.plan, p.through) }

func parseProgress(text string) (p progress) {
	if _, err := fmt.Sscanf(text, progressForm, &p.plan, &p.through); err != nil {
		return progress{}
	}
	return p
}

// longestWait is how far the clock may be set back for a schedule to simply wait until it has caught up.
const longestWait = 5 * time.Minute

// isAhead reports whether p was recorded by a clock that has since been set far back.
func (p progress) isAhead(now time.Time) bool { return p.through > now.Add(longestWait).Unix() }

// under returns the progress with which a plan goes on. A new one owes nothing before its start. Neither does it repeat
// a tick of the former one, which may have run on until the change reached the home.
func (p progress) under(next plan, now time.Time) progress {
	sum := crc64.Checksum([]byte(next.stored), crc64.MakeTable(crc64.ISO))
	start := min(next.start.Unix(), now.Unix())
	switch {
	case p.plan == sum:
		return p
	case p.isAhead(now):
		return progress{sum, start}
	}
	return progress{sum, max(p.through, start)}
}
