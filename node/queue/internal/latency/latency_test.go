package latency

import (
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func testLatency(window time.Duration, quantiles ...float64) *Window {
	return New(quantiles, window)
}

func percentile(quantile, value float64) api.Percentile {
	return api.Percentile{Quantile: quantile, Value: value}
}

func wantLatency(t *testing.T, got api.Latency, count int, percentiles ...api.Percentile) {
	t.Helper()
	if got.Count != count || !slices.Equal(got.Percentiles, percentiles) {
		t.Errorf("got %+v, want %d samples, %v", got, count, percentiles)
	}
}

func TestLatencyIsOffWithoutQuantiles(t *testing.T) {
	if l := New(nil, time.Minute); l != nil {
		t.Error("measures without quantiles")
	}
	wantLatency(t, Merge([]*Window{nil, nil}), 0)
	wantLatency(t, Merge(nil), 0)
}

func TestLatencyKeepsTheConfiguredOrder(t *testing.T) {
	l := testLatency(time.Minute, 0.5, 1, 0.1)
	wantLatency(t, Merge([]*Window{l}), 0, percentile(0.5, 0), percentile(1, 0), percentile(0.1, 0))
	for i := range 10 {
		l.Add(int64(i + 1))
	}
	wantLatency(t, Merge([]*Window{l}), 10, percentile(0.5, 5), percentile(1, 10), percentile(0.1, 1))
}

func TestLatencyWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const half = time.Minute
		l := testLatency(2*half, 1)
		expect := func(count int, limit float64) {
			t.Helper()
			wantLatency(t, Merge([]*Window{l}), count, percentile(1, limit))
		}
		l.Add(1)
		time.Sleep(half)
		expect(1, 1)
		l.Add(2)
		expect(2, 2)
		time.Sleep(half)
		expect(1, 2)
		time.Sleep(half)
		expect(0, 0)
		l.Add(3)
		time.Sleep(1000 * half)
		expect(0, 0)
		l.Add(4)
		time.Sleep(half / 2)
		expect(1, 4)
	})
}

func TestLatencyOfATopicCoversAllChannels(t *testing.T) {
	a, b := testLatency(time.Hour, 0.99, 0.5), testLatency(time.Hour, 0.99, 0.5)
	for i := range 5000 {
		a.Add(int64(i))
		b.Add(int64(i + 5000))
	}
	got := Merge([]*Window{a, b})
	if got.Count != 10000 || math.Abs(got.Percentiles[0].Value-9900) > 300 || math.Abs(got.Percentiles[1].Value-5000) > 300 {
		t.Errorf("got %+v", got)
	}
}

func BenchmarkLatency(b *testing.B) {
	l := testLatency(10*time.Minute, 0.99, 0.95)
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		l.Add(int64(i * 7919 % 1000003))
	}
}
