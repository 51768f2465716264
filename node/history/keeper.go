// Package history stores the last hour (in steps of 10 s) and the last day (in steps of 5 min) of depth, rates and latency for
// every topic and channel, and for the whole node. It works in memory, and keeps a copy on disk for the next start.
//
// A Keeper samples the queues only while Run runs, so a node without admin pages pays nothing. Each sample records only the queues
// in which something changed; the others are filled in when they are read or change again. Series are packed, and one that does
// not change takes no further memory. If the memory limit is not enough, all series are shortened alike, and in the end new ones
// are not recorded.
//
// This package is a part of the program and may change.
package history

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	step       = 10 * time.Second
	hourSteps  = 360
	dayFactor  = 30 // steps of the hour in one step of the day
	daySteps   = 288
	dayStep    = dayFactor * step
	chunkSize  = 48  // bytes of a chunk struct
	seriesSize = 464 // bytes of a series without its chunks
	queueSize  = 150 // bytes of a topic or channel without a series, on average

	// minSeries is the size of a series with one full chunk for the hour and one for the day.
	minSeries = seriesSize + 2*(chunkSize+256+16)

	// defaultMaxBytes is nearly enough for 5,000 topics with two channels each, if all of their numbers change all the time.
	defaultMaxBytes = 64 << 20
)

// Sampler returns the queues in which something changed.
type Sampler interface {
	Moved(queue.Marks) (moved []api.Topic, gone []string)
}

// Options configures a Keeper.
type Options struct {
	Queues    Sampler
	Quantiles []float64    // of the latency that the queues measure; the first four are stored
	File      string       // keeps the history across restarts; empty means memory only
	Disk      files.System // nil is the real one
	Log       *slog.Logger
}

// Keeper stores the history of all queues.
type Keeper struct {
	o        Options
	maxBytes int64 // memory limit; tests change it
	start    time.Time
	marks    queue.Marks // of the last sample; only sample uses it

	mu          sync.Mutex
	node        tracked
	topics      map[string]*topic
	all         values    // of all topics together
	now         int64     // the newest step; -1 before the first
	sampled     time.Time // when that step was sampled
	seriesCount int64     // number of series
	share       float64   // fraction of the full time span that is stored; less than 1 while memory is short
	bytes       int64
}

// tracked is a topic, a channel or the node. It has no series until something happens to it.
type tracked struct {
	since  int64
	series *series
}

type topic struct {
	tracked
	sum      values  // its part of Keeper.all
	queue    *values // the last sample of the topic queue; nil until that has had replicated messages
	channels []channel
}

type channel struct {
	name string
	tracked

	postponed, postponedAt int64 // its count of postponed deliveries, and the last sample in which that rose
}

// New returns an empty Keeper.
func New(o Options) *Keeper {
	o.Quantiles = o.Quantiles[:min(len(o.Quantiles), maxQuantiles)]
	return &Keeper{o: o, maxBytes: defaultMaxBytes, start: time.Now(), marks: queue.Marks{}, topics: map[string]*topic{}, now: -1, share: 1}
}

// Run samples the queues until ctx is done.
func (k *Keeper) Run(ctx context.Context) error {
	tick := time.NewTicker(step)
	defer tick.Stop()
	k.sample()
	saved := time.Now()
	for sleep.Until(ctx, tick.C) {
		k.sample()
		if time.Since(saved) >= saveEvery {
			saved = time.Now()
			k.trySave()
		}
	}
	k.trySave()
	return ctx.Err()
}

func (k *Keeper) trySave() {
	if err := k.save(); err != nil {
		k.o.Log.Error("failed to save history", "err", err)
	}
}

// Bytes returns the memory that the history takes.
func (k *Keeper) Bytes() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.bytes
}

// sample records the queues whose counters have changed, and keeps the history within its memory limit. A missed
// sampling step means that the process was suspended, which skipStall handles for replicated messages.
func (k *Keeper) sample() {
	at := time.Now()
	moment := int64(at.Sub(k.start)+step/2) / int64(step)
	if moment <= k.now { // no lock is needed, because only this goroutine writes k.now
		return // two samples in one step, after the machine slept
	}
	if moment > k.now+1 && k.all[replicated] > 0 {
		k.skipStall(moment, at)
		return
	}
	changed, gone := k.o.Queues.Moved(k.marks)
	k.mu.Lock()
	defer k.mu.Unlock()
	newDayStep := moment/dayFactor != k.now/dayFactor
	k.now, k.sampled = moment, at
	for i := range changed {
		k.recordTopic(&changed[i])
	}
	for _, name := range gone {
		k.forgetTopic(name)
	}
	k.record(&k.node, k.all)
	// fitMemory visits every series, which would be most of the work on an idle node if it ran at each step.
	if newDayStep || moment%int64(time.Minute/step) == 0 || k.bytes > k.maxBytes/2 {
		k.fitMemory()
	}
}

// skipStall handles a suspension of the process, during which other nodes have taken over and counted its replicated
// messages. Each series that had such messages gets a gap. The gap includes the present step, since the queues may not
// have noticed the takeover yet.
func (k *Keeper) skipStall(moment int64, at time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.each(func(t *tracked) {
		if t.last()[replicated] > 0 {
			t.series.repeatLast(k.now)
			t.series.advance(moment)
			// Restart the gauges from 0, so that replicated messages in the next sample count as taken over.
			t.series.lastSample[depth], t.series.lastSample[inFlight], t.series.lastSample[replicated] = 0, 0, 0
		}
	})
	for name := range k.marks { // makes every topic look changed, so that the next sample records it
		k.marks[name] = 0
	}
	k.now, k.sampled = moment, at
}

// each calls f for the node, all topics and all channels. k.mu is held.
func (k *Keeper) each(f func(*tracked)) {
	f(&k.node)
	for _, t := range k.topics {
		f(&t.tracked)
		for i := range t.channels {
			f(&t.channels[i].tracked)
		}
	}
}

// recordTopic samples a topic and its channels, and updates the node's totals. The topic's sample includes the numbers
// of its channels, except for incoming messages, which were published only once.
func (k *Keeper) recordTopic(s *api.Topic) {
	t := k.topics[s.Name]
	if t == nil {
		t = &topic{tracked: tracked{since: k.now}}
		k.topics[s.Name] = t
	}
	k.matchChannels(t, s.Channels)
	sum := values{depth: s.Depth, in: s.MessageCount, lost: s.Lost.Dropped()}
	// To detect a takeover, setReplicated needs the previous sample of the topic queue without the channels. t.queue
	// keeps that sample, once the topic queue has had replicated messages.
	if s.Replicated > 0 && t.queue == nil {
		t.queue = &values{in: t.sum[in]}
	}
	if t.queue != nil {
		sum.setReplicated(s.Replicated, *t.queue)
		*t.queue = sum
	}
	for i := range s.Channels {
		c := &s.Channels[i]
		sample := values{
			depth: c.Depth, inFlight: c.InFlight, in: c.MessageCount, out: c.Finished(),
			requeues: c.RequeueCount, timeouts: c.TimeoutCount, lost: c.Lost.Dropped(),
		}
		sample.setReplicated(c.Replicated, t.channels[i].last())
		k.setLatency(&sample, c.Latency)
		k.record(&t.channels[i].tracked, sample)
		if kept := &t.channels[i]; c.PostponeCount != kept.postponed {
			kept.postponed, kept.postponedAt = c.PostponeCount, k.now
		}
		sample[in] = 0
		sum.add(sample, 1)
	}
	k.all.add(t.sum, -1)
	k.all.add(sum, 1)
	t.sum = sum
	k.setLatency(&sum, s.Latency)
	k.record(&t.tracked, sum)
}

// matchChannels makes the tracked channels of a topic match current: remaining channels keep their series, and deleted
// ones lose it. Both lists are sorted by name.
func (k *Keeper) matchChannels(t *topic, current []api.Channel) {
	if slices.EqualFunc(t.channels, current, func(c channel, s api.Channel) bool { return c.name == s.Name }) {
		return
	}
	old := t.channels
	t.channels = make([]channel, len(current))
	for i := range current {
		t.channels[i] = channel{name: current[i].Name, tracked: tracked{since: k.now}}
		if at, found := findChannel(old, current[i].Name); found {
			t.channels[i], old[at].series = old[at], nil
		}
	}
	for i := range old {
		k.forgetSeries(&old[i].tracked)
	}
}

func findChannel(channels []channel, name string) (at int, found bool) {
	return slices.BinarySearchFunc(channels, name, func(c channel, name string) int { return cmp.Compare(c.name, name) })
}

// forgetTopic drops the series of a deleted topic and its channels, and subtracts the topic from the node's totals.
func (k *Keeper) forgetTopic(name string) {
	t := k.topics[name]
	if t == nil {
		return
	}
	k.matchChannels(t, nil)
	k.forgetSeries(&t.tracked)
	k.all.add(t.sum, -1)
	delete(k.topics, name)
}

// setLatency copies the measured percentiles into a sample, converting nanoseconds to microseconds.
func (k *Keeper) setLatency(sample *values, l api.Latency) {
	for i, p := range l.Percentiles {
		if i < len(k.o.Quantiles) {
			sample[firstLatency+i] = int64(p.Value) / 1000
		}
	}
}

// record appends a sample to the time series of a queue or the node. To save memory, the series is created only for the
// first sample that is not all zero, and only if the memory limit allows it.
func (k *Keeper) record(t *tracked, sample values) {
	if t.series == nil {
		if sample == (values{}) {
			return
		}
		if (k.seriesCount+1)*minSeries > k.maxBytes && t != &k.node {
			t.since = k.now + 1 // the time until now stays unknown
			return
		}
		t.series = newSeries(t.since)
		// out is computed as received minus still held, so a backlog from before the node's start makes it negative.
		if sample[out] < 0 {
			t.series.lastSample[out] = sample[out]
		}
		k.seriesCount++
	}
	if s := t.series; s.resumed { // the first sample after a restart, which has reset the counters
		s.resumed, s.lastSample[out] = false, min(sample[out], 0)
	}
	t.series.record(k.now, sample)
}

// forgetSeries removes what was recorded of a topic or channel.
func (k *Keeper) forgetSeries(t *tracked) {
	if t.series != nil {
		t.series = nil
		k.seriesCount--
	}
}

// storedSteps returns how many samples to keep of a track whose full length is full. It is fewer while memory is short.
func (k *Keeper) storedSteps(full int64) int64 { return max(int64(float64(full)*k.share), 1) }

// fitMemory adjusts k.share, the fraction of their full length that all series keep. It lowers the share until they fit
// into memory, and raises it slowly when there is room.
func (k *Keeper) fitMemory() {
	k.trim()
	if k.bytes < k.maxBytes*3/4 {
		k.share = min(k.share*1.02, 1)
	}
	for k.bytes > k.maxBytes && k.share > 0.01 {
		k.share *= 0.9
		k.trim()
	}
}

// trim drops the samples that are too old to keep from every series, and recomputes k.bytes, the memory in use.
func (k *Keeper) trim() {
	k.bytes = 0
	k.each(func(t *tracked) {
		k.bytes += queueSize
		if s := t.series; s != nil {
			s.hour.trim(k.now + 1 - k.storedSteps(hourSteps))
			s.day.trim(k.now/dayFactor - k.storedSteps(daySteps))
			k.bytes += seriesSize + s.hour.size() + s.day.size()
		}
	})
}
