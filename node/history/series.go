package history

import "slices"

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

	// These came with format 2 of the file.
	replicated = firstLatency + maxQuantiles // the part of depth and inFlight that other nodes deliver while this one is away
	takenOver  = replicated + 1              // counts the replicated messages that came from another node

	maxFields = takenOver + 1
)

var counters = [...]int{in, out, requeues, timeouts, lost, takenOver}

// merge combines two steps of a field: counters are summed, and gauges keep their maximum. v is -1 if there is no value yet.
func merge(field int, v, w int64) int64 {
	if v >= 0 && slices.Contains(counters[:], field) {
		return v + w
	}
	return max(v, w)
}

// add adds w multiplied by times to v, so -1 subtracts. It skips the latency fields, because percentiles cannot be
// summed.
func (v *values) add(w values, times int64) {
	clear(w[firstLatency:replicated])
	for i := range v {
		v[i] += times * w[i]
	}
}

// setReplicated records that a queue has n replicated messages. Growth since the previous sample that publishes do not
// explain counts as taken over from another node.
func (v *values) setReplicated(n int64, before values) {
	unfinished, unfinishedBefore := v[depth]+v[inFlight], before[depth]+before[inFlight]
	v[replicated] = min(n, unfinished)
	growth := min(v[replicated]-before[replicated], unfinished-unfinishedBefore)
	published := max(v[in]-before[in], 0)
	v[takenOver] = before[takenOver] + max(growth-published, 0)
}

// series is the history of a topic, a channel or the node. It ends at the last step in which something changed.
type series struct {
	hour, day  track
	pendingDay values // the day's next step so far
	lastSample values // with cumulative counters
	lastStep   int64  // the newest step
	resumed    bool   // loaded from the file, and not continued yet
}

// newSeries returns an empty time series that begins at the sampling step since, and reads as zeros until its first
// sample.
func newSeries(since int64) *series { return &series{lastStep: since - 1} }

// record appends a sample at the sampling step now, storing each cumulative counter as its increase. The hour track
// gets every step; the day track gets one merged value for every dayFactor steps.
func (s *series) record(now int64, sample values) {
	s.repeatLast(now - 1)
	v := sample
	for _, i := range counters {
		v[i] = max(sample[i]-s.lastSample[i], 0)
	}
	s.lastSample = sample
	s.advance(now)
	s.hour.add(now, v)
	for i := range v {
		s.pendingDay[i] = merge(i, s.pendingDay[i], v[i])
	}
}

// repeatLast extends an idle series up to the sampling step until, since idle queues are not recorded. Gauges keep
// their last value and counters add 0, in both the hour's and the day's track.
func (s *series) repeatLast(until int64) {
	if until <= s.lastStep {
		return
	}
	idle := s.hour.last
	for _, i := range counters {
		idle[i] = 0
	}
	if lastDayStep, untilDayStep := s.lastStep/dayFactor, until/dayFactor; lastDayStep != untilDayStep {
		s.day.add(lastDayStep, s.pendingDay)
		s.day.repeat(lastDayStep+1, untilDayStep-lastDayStep-1, idle)
		s.pendingDay = idle
	}
	s.hour.repeat(s.lastStep+1, until-s.lastStep, idle)
	s.lastStep = until
}

// advance moves the series to the sampling step until. Steps in between stay a gap in the graphs. If that completes a
// step of the coarser day track, it stores what was collected for it.
func (s *series) advance(until int64) {
	if day := s.lastStep / dayFactor; day != until/dayFactor {
		s.day.add(day, s.pendingDay)
		s.pendingDay = values{}
	}
	s.lastStep = until
}
