package gossip

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// In a large mesh every node checks every reported death. If late answers counted as none, a congested network or a lack of CPU would
// cause reports, and checking them would keep the answers late for good. So a node that sees delays waits longer and sends less. A small
// mesh needs none of this: every pair has a link, on which late data counts.

const (
	// slackPerDelay is how many times the measured delay an answer may take. A lower factor takes
	// late answers for deaths, and a higher one notices deaths later.
	slackPerDelay = 4

	// slackHalfLife is how fast timeouts shrink again. If they shrank faster, the load that caused
	// the delay would return at once.
	slackHalfLife = 5 * time.Second

	// maxSlack limits the wait, as a multiple of profile.silence, so that deaths are still noticed.
	maxSlack = 5
)

// delayTracker follows the delays that a node sees. It rises at once and falls slowly.
type delayTracker struct {
	// wait is how long an answer may currently take. Only observe uses it, on maintainLoop's
	// goroutine.
	wait time.Duration

	// extra is the time in nanoseconds that is added to timeouts while answers are late: the amount by
	// which wait exceeds profile.probeTimeout, or 0. Any goroutine may read it.
	extra atomic.Int64
}

// slack returns the time to add to timeouts and pauses. It is 0 while answers come in time.
func (p *delayTracker) slack() time.Duration { return time.Duration(p.extra.Load()) }

// slow reports whether network delays or a lack of CPU have stretched the timeouts, so optional work should wait.
func (p *delayTracker) slow() bool { return p.slack() > 0 }

// observe recomputes the extra time that all timeouts get on a slow network. It rises at once with the measured delay,
// up to a cap, and decays exponentially with the time elapsed since the last call.
func (p *delayTracker) observe(delay, elapsed time.Duration, pace *profile) {
	faded := time.Duration(float64(p.wait) * math.Exp2(-elapsed.Seconds()/slackHalfLife.Seconds()))
	p.wait = min(max(faded, slackPerDelay*delay), maxSlack*pace.silence)
	p.extra.Store(int64(max(0, p.wait-pace.probeTimeout)))
}

// commonDelay returns the delay that a quarter of the links reach, so that a few slow members do not change the pace of all.
func commonDelay(links []*link) time.Duration {
	if len(links) == 0 {
		return 0
	}
	delays := make([]time.Duration, len(links))
	for i, l := range links {
		delays[i] = l.delay()
	}
	slices.Sort(delays)
	return delays[(len(delays)-1)*3/4]
}

// waitSlack waits out the extra time allowed for a slow network, which may grow meanwhile, or until done is true.
func (n *node) waitSlack(ctx context.Context, since time.Time, done func() bool) {
	for ctx.Err() == nil && !done() {
		left := n.delays.slack() - time.Since(since)
		if left <= 0 {
			return
		}
		sleep.For(ctx, min(left, n.profile.silence))
	}
}
