// Package latency estimates the end-to-end latency of channels, for /stats.
package latency

import (
	"sync"
	"time"

	"github.com/beorn7/perks/quantile"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// epsilon is the error of the estimated quantiles. A smaller one keeps more samples; a larger one
// blurs the high percentiles.
const epsilon = 0.01

// Window estimates quantiles of the time from publish to FIN over a window. The window has two
// halves; the older one is dropped when the newer one is full, at the next sample or query and not
// by a timer. A nil Window measures nothing.
type Window struct {
	quantiles []float64

	// half is half the length of the window. If it is 0, no sample expires.
	half time.Duration

	// mu guards the fields below.
	mu sync.Mutex

	// newer takes the samples since started, and older has those of the half before.
	newer   *quantile.Stream
	older   *quantile.Stream
	started time.Time
}

// New returns nil unless there is something to measure.
func New(quantiles []float64, window time.Duration) *Window {
	if len(quantiles) == 0 {
		return nil
	}
	l := &Window{quantiles: quantiles, half: window / 2, started: time.Now()}
	l.newer, l.older = l.stream(), l.stream()
	return l
}

func (l *Window) stream() *quantile.Stream {
	targets := make(map[float64]float64, len(l.quantiles))
	for _, q := range l.quantiles {
		targets[q] = epsilon
	}
	return quantile.NewTargeted(targets)
}

// Add takes one sample, in nanoseconds.
func (l *Window) Add(ns int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expire()
	l.newer.Insert(float64(ns))
}

// HasSamples reports whether there are samples in the window.
func (l *Window) HasSamples() bool {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expire()
	return l.newer.Count()+l.older.Count() > 0
}

// expire drops the samples that have left the window.
func (l *Window) expire() {
	if l.half <= 0 {
		return
	}
	halves := time.Since(l.started) / l.half
	l.started = l.started.Add(halves * l.half)
	for range min(halves, 2) {
		l.newer, l.older = l.older, l.newer
		l.newer.Reset()
	}
}

// Merge returns the quantiles of several channels together, or nothing where nothing is measured.
func Merge(all []*Window) api.Latency {
	if len(all) == 0 || all[0] == nil { // the channels of a node all have the same options
		return api.Latency{}
	}
	merged := all[0].stream()
	for _, l := range all {
		l.addTo(merged)
	}
	out := api.Latency{Count: merged.Count()}
	for _, q := range all[0].quantiles {
		out.Percentiles = append(out.Percentiles, api.Percentile{Quantile: q, Value: merged.Query(q)})
	}
	return out
}

// addTo adds the samples of the window to a stream.
func (l *Window) addTo(into *quantile.Stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expire()
	for _, half := range []*quantile.Stream{l.newer, l.older} {
		samples := half.Samples()
		if len(samples) < half.Count() {
			into.Merge(samples)
			continue
		}
		for _, s := range samples { // few enough to be exact; merging would lose that
			into.Insert(s.Value)
		}
	}
}
