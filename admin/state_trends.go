package admin

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// A trend is what a channel has done in the last five minutes, from the samples that nodes keep for
// their graphs. Diagnoses read it, and so do the rates of slow channels and the estimates of when a
// backlog will be gone.

// trendsTTL is how long trends are cached. Nodes sample their queues this often.
const trendsTTL = 10 * time.Second

// channelTrends holds the trend of each channel that is not at rest.
type channelTrends map[channelName]api.Trend

// meshTrends holds the trends that the nodes have reported. Stock nsqds report none.
type meshTrends struct {
	// sums are over all nodes.
	sums channelTrends

	// byNode has the HTTP addresses of the nodes as its keys.
	byNode map[string]channelTrends
}

func (a *Admin) fetchTrends(ctx context.Context, members memberList) meshTrends {
	all := meshTrends{sums: channelTrends{}, byNode: map[string]channelTrends{}}
	for m, answer := range askAll[api.Trends](ctx, a, members.withoutStock(), "/history/trends").answered() {
		all.byNode[m.addressOrID()] = make(channelTrends, len(answer.Channels))
		for _, one := range answer.Channels {
			name := channelName{one.Topic, one.Channel}
			all.byNode[m.addressOrID()][name] = one
			if sum, had := all.sums[name]; had {
				one = sumTrends(one, sum)
			}
			all.sums[name] = one
		}
	}
	return all
}

// sumTrends merges the trends of one channel on two nodes. It is idle only as long as on both.
func sumTrends(a, b api.Trend) api.Trend {
	a.SpanMs = max(a.SpanMs, b.SpanMs)
	a.IdleMs = min(a.IdleMs, b.IdleMs)
	a.In += b.In
	a.Out += b.Out
	a.InLastMinute += b.InLastMinute
	a.OutLastMinute += b.OutLastMinute
	a.Lost += b.Lost
	a.Grown += b.Grown
	a.Requeues += b.Requeues
	a.Timeouts += b.Timeouts
	a.FailedLately += b.FailedLately
	a.FinishedLately += b.FinishedLately
	a.FailedInARow += b.FailedInARow
	for i := range a.Depths {
		a.Depths[i] += b.Depths[i]
	}
	return a
}

func spanSeconds(t api.Trend) float64 { return float64(t.SpanMs) / 1000 }

// growthOf returns the recent change of a channel's depth per second, or 0 once it has no work.
func growthOf(c *ChannelRow, t api.Trend) Rate {
	switch {
	case !c.hasWork():
		return 0
	case t.SpanMs <= 0:
		return UnknownRate
	}
	return Rate(float64(t.Grown) / spanSeconds(t))
}

// tally is a number of messages within some seconds.
type tally struct {
	count   int64
	seconds float64
}

func (t tally) rate() Rate { return perSecond(t.count, t.seconds) }

// explains reports whether chance alone could have given a shorter tally, at the rate of t.
func (t tally) explains(shorter tally) bool {
	expected := float64(t.rate()) * shorter.seconds
	return math.Abs(float64(shorter.count)-expected) <= 1+2*math.Sqrt(expected)
}

// slowRate is the rate below which a few seconds hold too few messages to measure it.
const slowRate = 10

// steadyRate returns the rate of the latest tally or, if that is slow, of the last minute or of the whole
// trend. It takes a longer time only while that agrees with the shorter ones, so a real change shows soon.
func steadyRate(latest tally, lastMinute, inTrend int64, trendSeconds float64) Rate {
	if latest.rate() >= slowRate || trendSeconds <= latest.seconds {
		return latest.rate()
	}
	minute := tally{lastMinute, min(time.Minute.Seconds(), trendSeconds)}
	whole := tally{inTrend, trendSeconds}
	hasEnded := minute.count == 0 && float64(whole.rate())*minute.seconds > 1 // a steady queue would have had one
	switch {
	case whole.count > 0 && !hasEnded && whole.explains(minute) && whole.explains(latest):
		return whole.rate()
	case minute.count > 0 && minute.explains(latest):
		return minute.rate()
	}
	return latest.rate()
}

const (
	// minFall is the fewest messages by which a backlog must have shrunk for an estimate.
	minFall = 3

	// steadyShare is how far a depth may lie off a straight line, as a share of the line's fall.
	steadyShare = 0.15

	// longestEstimate keeps a huge backlog from overflowing a duration.
	longestEstimate = 10 * 365 * 24 * time.Hour
)

// clearsIn estimates the time until no message waits in a channel, from the longest recent period in
// which its backlog has shrunk steadily. It returns 0 if there is none.
func clearsIn(c *ChannelRow, t api.Trend) time.Duration {
	if c.Depth == 0 || c.Clients == 0 || c.Paused > 0 || t.SpanMs == 0 {
		return 0
	}
	for steps := len(t.Depths) - 1; steps >= 2; steps-- {
		period := time.Duration(steps) * api.DepthsStep
		fall := float64(t.Depths[steps] - t.Depths[0])
		// A depth also wanders by chance, by about the root of the messages that come and go.
		traffic := 2 * float64(t.Out) * period.Seconds() / spanSeconds(t)
		if fall >= max(minFall, 2*math.Sqrt(traffic)) && fallsSteadily(t.Depths[:steps+1], c.Depth) {
			seconds := math.Ceil(period.Seconds() * float64(c.Depth) / fall)
			return roundEstimate(time.Duration(min(seconds, longestEstimate.Seconds())) * time.Second)
		}
	}
	return 0
}

// isOneBatch reports whether a backlog has reached its peak in a single rise, from next to nothing. A
// channel that falls behind in bursts shrinks between them too, but each meets the rest of the last.
func isOneBatch(t api.Trend) bool {
	depths, oldest := t.Depths[:], len(t.Depths)-1
	peak := slices.Index(depths, slices.Max(depths))
	for peak < oldest && depths[peak+1] == depths[peak] { // the consumers may have started later
		peak++
	}
	start := peak
	for start < oldest && depths[start+1] < depths[start] {
		start++
	}
	// The beginning of a batch leaves the samples before its end does, which must not bring the alert back.
	rise, fall := start-peak, peak
	isLeaving := start == oldest && rise <= fall
	finishedInAStep := float64(t.OutLastMinute) * api.DepthsStep.Minutes()
	return isLeaving || float64(depths[start]) <= finishedInAStep
}

// roundEstimate rounds a long time to minutes, because FormatDuration would cut its seconds off.
func roundEstimate(d time.Duration) time.Duration {
	if d < time.Minute {
		return d
	}
	return d.Round(time.Minute)
}

// fallsSteadily reports whether depths, the newest first, lie near a straight line, and the present
// depth is not above it. That is also false if the samples lack a node with a backlog.
func fallsSteadily(depths []int64, present int64) bool {
	last := len(depths) - 1
	fall := float64(depths[last] - depths[0])
	tolerance := 1 + steadyShare*fall
	for i, depth := range depths {
		if math.Abs(float64(depth-depths[0])-fall*float64(i)/float64(last)) > tolerance {
			return false
		}
	}
	return float64(present-depths[0]) <= tolerance
}
