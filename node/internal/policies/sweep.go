package policies

import (
	"cmp"
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// sweepPeriod returns how often to check for things that expire after limit.
func sweepPeriod(limit time.Duration) time.Duration {
	return min(max(limit/10, 100*time.Millisecond), time.Minute)
}

// Sweep calls sweep periodically and after each change of a setting, until ctx is done. The period follows from the
// shortest duration that any policy gives the setting; without one, Sweep sleeps. passed is the time since the last
// call, but at most one period, so that a stalled process does not count its stall.
func (p *Store) Sweep(ctx context.Context, setting string, sweep func(passed time.Duration)) {
	changed := p.Changes(setting)
	var limit, passed time.Duration
	for {
		before := limit
		limit = p.Rules().Shortest(setting)
		if setting == policy.MessageTTL && p.hasReserved.Load() {
			limit = min(cmp.Or(limit, policy.ResultTTL), policy.ResultTTL)
		}
		// sweep runs once more after the setting is removed, so that it can drop its state.
		if limit > 0 || before > 0 {
			sweep(passed)
		}
		var again <-chan time.Time
		if limit > 0 {
			again = time.After(sweepPeriod(limit))
		}
		began := time.Now()
		select {
		case <-ctx.Done():
			return
		case <-again:
		case <-changed:
		}
		passed = min(time.Since(began), sweepPeriod(limit))
	}
}

// ExpireMessages drops the messages that are older than message-ttl, until ctx is done.
func (p *Store) ExpireMessages(ctx context.Context) {
	var clock time.Duration
	longestTTL := func(topic string) time.Duration { return p.RulesOf(topic).LongestTTL(topic) }
	p.Sweep(ctx, policy.MessageTTL, func(passed time.Duration) {
		last := clock
		clock += passed
		// A short message-ttl for one topic must not have the long queues of others searched as often.
		isTurn := func(ttl time.Duration) bool { return clock/sweepPeriod(ttl) > last/sweepPeriod(ttl) }
		for _, t := range p.o.Broker.Topics() {
			if ctx.Err() == nil && !seeded.Sometimes(seeded.KeepExpired, 1) {
				t.DropExpired(isTurn, longestTTL)
			}
		}
	})
}
