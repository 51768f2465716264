package admin

import (
	"math"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestRates(t *testing.T) {
	start := time.Now()
	look := func(after time.Duration, boot, messages, depth int64) *statsAnswer {
		return &statsAnswer{at: start.Add(after), Stats: api.Stats{StartTime: boot, Topics: []api.Topic{
			{Name: "a"},
			{Name: "b", MessageCount: messages, Channels: []api.Channel{{Name: "c", MessageCount: messages, Depth: depth}}},
		}}}
	}
	for name, c := range map[string]struct {
		first, second *statsAnswer
		in, out       float64
	}{
		"in and out are separate":           {look(0, 1, 100, 50), look(4*time.Second, 1, 300, 90), 50, 40},
		"unknown at the first sample":       {nil, look(0, 1, 300, 0), math.NaN(), math.NaN()},
		"unknown across a restart":          {look(0, 1, 900, 0), look(4*time.Second, 2, 300, 0), math.NaN(), math.NaN()},
		"unknown after a long pause":        {look(0, 1, 100, 0), look(2*time.Minute, 1, 300, 0), math.NaN(), math.NaN()},
		"a recreated topic is not negative": {look(0, 1, 900, 0), look(4*time.Second, 1, 300, 0), 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			seen := lastKnown{stats: map[string]statsPair{}}
			if c.first != nil {
				seen.store(new(member), c.first)
			}
			all, each := seen.store(new(member), c.second).countsOf(&c.second.Topics[1])
			in, out := all.Rates.In, each[0].Rates.Out
			if !same(float64(in), c.in) || !same(float64(out), c.out) {
				t.Errorf("in %v and out %v, want %v and %v", in, out, c.in, c.out)
			}
		})
	}
}

func same(a, b float64) bool { return a == b || (math.IsNaN(a) && math.IsNaN(b)) }

func TestSumOfRatesSkipsUnknown(t *testing.T) {
	if sum := UnknownRate.plus(3).plus(UnknownRate).plus(4); sum != 7 {
		t.Errorf("the sum is %v, want 7", sum)
	}
	if !math.IsNaN(float64(UnknownRate.plus(UnknownRate))) {
		t.Error("a sum of unknown rates is not NaN")
	}
}
