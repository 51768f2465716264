package history

import (
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Read returns the last hour or day of some queues in at most that many points (0 is all). Each is named by its topic or topic:channel;
// an empty name is the whole node. A point that covers several steps has their highest depth, in flight and latency, and the sum of
// the others.
func (k *Keeper) Read(names []string, day bool, points int) api.History {
	k.mu.Lock()
	defer k.mu.Unlock()
	now, steps, stepLength, age := k.now, int64(hourSteps), step, time.Since(k.sampled)
	if day {
		steps, stepLength = daySteps, dayStep
		now = k.now/dayFactor - 1 // the last of the day's steps that is complete
		age += time.Duration(k.now%dayFactor) * step
	}
	stepsPerPoint := int64(1)
	if points > 0 {
		stepsPerPoint = (steps + int64(points) - 1) / int64(points)
	}
	n := (steps + stepsPerPoint - 1) / stepsPerPoint
	list := make([]api.Series, len(names))
	for i, name := range names {
		columns := make([][]int64, maxFields)
		for field := range columns {
			columns[field] = slices.Repeat([]int64{-1}, int(n)) // -1 marks a point without a sample
		}
		s := k.series(name)
		t := &s.hour
		if day {
			t = &s.day
		}
		t.each(now+1-steps, func(moment int64, v *values) {
			if at := n - 1 - (now-moment)/stepsPerPoint; at >= 0 && at < n { // the last point ends now
				for field := range columns {
					columns[field][at] = merge(field, columns[field][at], v[field])
				}
			}
		})
		list[i] = api.Series{Of: name, Depth: columns[depth], InFlight: columns[inFlight], In: columns[in], Out: columns[out],
			Requeues: columns[requeues], Timeouts: columns[timeouts], Lost: columns[lost], Latency: columns[firstLatency:][:len(k.o.Quantiles)]}
		if slices.Max(columns[replicated]) > 0 {
			list[i].Replicated, list[i].TakenOver = columns[replicated], columns[takenOver]
		}
	}
	return api.History{StepMs: (stepLength * time.Duration(stepsPerPoint)).Milliseconds(), AgeMs: age.Milliseconds(), Quantiles: k.o.Quantiles, Series: list}
}

// series returns the time series of "topic", "topic:channel" or, for "", the node, extended up to now. An unknown name
// gets an empty one. k.mu is held.
func (k *Keeper) series(name string) *series {
	found := &k.node
	if topic, channel, _ := strings.Cut(name, ":"); topic != "" {
		t := k.topics[topic]
		if t == nil {
			return &series{}
		}
		found = &t.tracked
		if channel != "" {
			at, ok := findChannel(t.channels, channel)
			if !ok {
				return &series{}
			}
			found = &t.channels[at].tracked
		}
	}
	s := found.series
	if s == nil {
		s = newSeries(found.since)
	}
	s.repeatLast(k.now)
	return s
}

// Base returns the counters of the last sample, so that a caller can compute rates from its first /stats. A channel's
// Depth is set to received minus finished, so that the caller can derive the finished count.
func (k *Keeper) Base() api.HistoryBase {
	k.mu.Lock()
	defer k.mu.Unlock()
	list := make([]api.TopicBase, 0, len(k.topics))
	for name, t := range k.topics {
		b := api.TopicBase{Name: name, MessageCount: t.last()[in], Channels: make([]api.ChannelBase, len(t.channels))}
		for i, c := range t.channels {
			last := c.last()
			b.Channels[i] = api.ChannelBase{Name: c.name, Depth: last[in] - last[out], MessageCount: last[in], RequeueCount: last[requeues], TimeoutCount: last[timeouts]}
		}
		list = append(list, b)
	}
	slices.SortFunc(list, func(a, b api.TopicBase) int { return strings.Compare(a.Name, b.Name) })
	return api.HistoryBase{AgeMs: time.Since(k.sampled).Milliseconds(), Topics: list}
}

// last returns the latest sample with its cumulative counters, or zeros if none was recorded.
func (t *tracked) last() values {
	if t.series == nil {
		return values{}
	}
	return t.series.lastSample
}

// trendSpan is the period that a trend covers.
const trendSpan = 5 * time.Minute

// Trends returns the recent trend of each channel that is not at rest. An empty channel counts too, because its
// messages may all be deferred or dropped, and because its finished ones offset the failures on other nodes.
func (k *Keeper) Trends() api.Trends {
	k.mu.Lock()
	defer k.mu.Unlock()
	list := []api.Trend{}
	for name, t := range k.topics {
		for i := range t.channels {
			c := &t.channels[i]
			if c.series == nil {
				continue
			}
			c.series.repeatLast(k.now)
			trend := c.series.trend(k.now)
			if c.postponed > 0 { // consumers that postpone their messages do not hang
				trend.IdleMs = min(trend.IdleMs, (k.now-c.postponedAt)*step.Milliseconds())
			}
			activity := trend.In + trend.Out + trend.Requeues + trend.Timeouts + trend.Lost + trend.FailedInARow
			if last := &c.series.hour.last; activity+last[depth]+last[inFlight] == 0 {
				continue
			}
			trend.Topic, trend.Channel = name, c.name
			list = append(list, trend)
		}
	}
	return api.Trends{AgeMs: time.Since(k.sampled).Milliseconds(), Channels: list}
}

// trend sums the counters of the last trendSpan, and finds how long ago a message was last finished.
func (s *series) trend(now int64) (t api.Trend) {
	from := now + 1 - int64(trendSpan/step)
	var steps, lastFinish, firstDepth int64 = 0, -1, -1
	s.hour.each(now+1-hourSteps, func(moment int64, v *values) {
		if lastFinish < 0 || v[out] > 0 { // if nothing was finished, the idle time counts from the first sample
			lastFinish = moment
		}
		failed := v[requeues] + v[timeouts]
		t.FailedInARow += failed
		if v[out] > 0 {
			t.FailedInARow = 0
		}
		if moment > now-int64(api.LatelySpan/step) {
			t.FailedLately, t.FinishedLately = t.FailedLately+failed, t.FinishedLately+v[out]
		}
		age := time.Duration(now-moment) * step
		if age < time.Minute {
			t.InLastMinute += v[in]
			t.OutLastMinute += v[out]
		}
		if i := int(age / api.DepthsStep); age%api.DepthsStep == 0 && i >= 0 && i < len(t.Depths) {
			t.Depths[i] = v[depth]
		}
		if moment < from {
			return
		}
		if firstDepth < 0 {
			firstDepth = v[depth]
		}
		steps++
		t.In, t.Out, t.Requeues, t.Timeouts = t.In+v[in], t.Out+v[out], t.Requeues+v[requeues], t.Timeouts+v[timeouts]
		t.Lost += v[lost]
	})
	t.SpanMs = steps * step.Milliseconds()
	t.IdleMs = (now - lastFinish) * step.Milliseconds()
	t.Grown = s.hour.last[depth] - firstDepth
	return t
}
