package history

// The fields of a step. Counters are stored as the difference to the step before.
const (
	depth = iota
	inFlight
	in
	out
	requeues
	timeouts
	lost
	firstLatency // in microseconds, one for each quantile that is measured

	maxQuantiles = 4
	maxFields    = firstLatency + maxQuantiles
)

// merge joins two steps of a field: the sum of a counter, else the higher. -1 is not known.
func merge(field int, v, w int64) int64 {
	if v >= 0 && field >= in && field < firstLatency {
		return v + w
	}
	return max(v, w)
}

// add adds w multiplied by times, so -1 subtracts. It skips the latencies.
func (v *values) add(w values, times int64) {
	for i := range firstLatency {
		v[i] += times * w[i]
	}
}

// series is the history of a topic, a channel or the node. It ends at the last step in which something changed.
type series struct {
	hour, day  track
	pendingDay values // the day's next step so far
	before     values // the last sample, with cumulative counters
	lastStep   int64  // the newest step
	resumed    bool   // loaded from the file, and not continued yet
}

// newSeries returns the series of a queue in which nothing has happened since a step.
func newSeries(since int64) *series { return &series{lastStep: since - 1} }

// record adds a step from a sample with cumulative counters, after filling in the unchanged steps before it.
func (s *series) record(now int64, g values) {
	s.repeatLast(now - 1)
	v := g
	for i := in; i < firstLatency; i++ {
		v[i] = max(g[i]-s.before[i], 0)
	}
	s.before = g
	if now/dayFactor != s.lastStep/dayFactor {
		s.day.add(s.lastStep/dayFactor, s.pendingDay)
		s.pendingDay = values{}
	}
	s.hour.add(now, v)
	s.lastStep = now
	for i := range v {
		s.pendingDay[i] = merge(i, s.pendingDay[i], v[i])
	}
}

// repeatLast adds steps in which nothing changed, up to the given one.
func (s *series) repeatLast(until int64) {
	if until <= s.lastStep {
		return
	}
	still := s.hour.last
	clear(still[in:firstLatency])
	if day, today := s.lastStep/dayFactor, until/dayFactor; day != today {
		s.day.add(day, s.pendingDay)
		s.day.repeat(day+1, today-day-1, still)
		s.pendingDay = still
	}
	s.hour.repeat(s.lastStep+1, until-s.lastStep, still)
	s.lastStep = until
}
