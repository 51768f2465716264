package commands

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func countFirstChoices(d *destinations, now time.Time, times int) map[string]int {
	first := map[string]int{}
	for range times {
		first[d.order(now)[0].name]++
	}
	return first
}

func TestDestinationsTakeTurns(t *testing.T) {
	now := time.Now()
	for _, mode := range []string{roundRobin, hostPool} {
		d := newDestinations(mode, []string{"a", "b", "c", "b"})
		if got := countFirstChoices(d, now, 300); got["a"] != 100 || got["b"] != 100 || got["c"] != 100 {
			t.Errorf("%s: got %v, want 100 each", mode, got)
		}
	}
	if newDestinations(hostPool, nil).order(now) != nil {
		t.Error("got an order without destinations, want nil")
	}
}

func TestFailedDestinationBacksOff(t *testing.T) {
	now := time.Now()
	d := newDestinations(hostPool, []string{"a", "b"})
	a := d.all[0]
	for fails, backoff := range []time.Duration{30 * time.Second, time.Minute, 2 * time.Minute, 4 * time.Minute,
		8 * time.Minute, 15 * time.Minute, 15 * time.Minute} {
		d.recordFailure(a, now, 0, true)
		if got := countFirstChoices(d, now.Add(backoff-1), 10); got["b"] != 10 {
			t.Errorf("failure %d: got %v during the backoff, want only b", fails+1, got)
		}
		if got := d.order(now.Add(backoff - 1)); len(got) != 2 || got[1] != a {
			t.Errorf("failure %d: the destination in backoff is not tried last", fails+1)
		}
		now = now.Add(backoff)
		if got := countFirstChoices(d, now, 10); got["a"] != 5 {
			t.Errorf("failure %d: got %v after the backoff, want 5 each", fails+1, got)
		}
	}
	d.recordSuccess(a, time.Millisecond)
	d.recordFailure(a, now, 0, true)
	if got := countFirstChoices(d, now.Add(minBackoff), 10); got["a"] != 5 {
		t.Errorf("after a success got %v, want 5 each once minBackoff is over", got)
	}
	d.recordFailure(d.all[1], now, 0, true)
	if got := countFirstChoices(d, now, 10); got["a"] != 5 || got["b"] != 5 {
		t.Errorf("with all in backoff got %v, want 5 each", got)
	}
}

func TestRejectedMessageCausesNoBackoff(t *testing.T) {
	now := time.Now()
	d := newDestinations(hostPool, []string{"a", "b"})
	if !d.recordFailure(d.all[0], now, 0, false) || d.recordFailure(d.all[0], now.Add(time.Second), 0, false) ||
		!d.recordFailure(d.all[0], now.Add(time.Minute), 0, false) {
		t.Error("want a report for the first failure, and then one per reportEvery")
	}
	if got := countFirstChoices(d, now, 10); got["a"] != 5 {
		t.Errorf("got %v, want 5 each", got)
	}
}

func TestRoundRobinIgnoresBackoff(t *testing.T) {
	now := time.Now()
	d := newDestinations(roundRobin, []string{"a", "b"})
	d.recordFailure(d.all[0], now, 0, true)
	if got := countFirstChoices(d, now, 10); got["a"] != 5 {
		t.Errorf("got %v, want 5 each", got)
	}
}

func TestAHungDestinationHoldsUpOneMessageAtATime(t *testing.T) {
	for _, mode := range []string{roundRobin, hostPool, epsilonGreedy} {
		now := time.Now()
		d := newDestinations(mode, []string{"hung", "good"})
		for range 100 { // handlers that waited for it together
			d.recordFailure(d.all[0], now, producerTimeout, true)
		}
		if got := countFirstChoices(d, now.Add(minBackoff-1), 100); got["hung"] != 0 {
			t.Errorf("%s: got %v during the backoff, want only good", mode, got)
		}
		if got := countFirstChoices(d, now.Add(minBackoff), 100); got["hung"] != 1 {
			t.Errorf("%s: got %v after the backoff, want one try", mode, got)
		}
	}
}

func TestEpsilonGreedyPrefersFastest(t *testing.T) {
	now := time.Now()
	d := newDestinations(epsilonGreedy, []string{"slow", "fast", "dead"})
	if got := countFirstChoices(d, now, 3000); got["slow"] < 500 || got["fast"] < 500 || got["dead"] < 500 {
		t.Errorf("when nothing is known: %v", got)
	}
	for range 100 {
		d.recordSuccess(d.all[0], 100*time.Millisecond)
		d.recordSuccess(d.all[1], time.Millisecond)
		d.recordFailure(d.all[2], now, 0, true)
	}
	got := countFirstChoices(d, now, 3000)
	if got["fast"] < 2500 || got["slow"] == 0 || got["dead"] > 0 {
		t.Errorf("got %v, want mostly fast, some slow and no dead", got)
	}
	for range 100 {
		d.recordSuccess(d.all[0], time.Millisecond/10)
	}
	if got := countFirstChoices(d, now, 3000); got["slow"] < 2500 || got["fast"] == 0 {
		t.Errorf("after the slow one has become the fastest: %v", got)
	}
}

func TestSetKeepsBackoffOfKnownDestinations(t *testing.T) {
	now := time.Now()
	d := newDestinations(hostPool, []string{"a", "b"})
	d.recordFailure(d.all[0], now, 0, true)
	d.set([]string{"c", "a"})
	var names []string
	for _, x := range d.order(now) {
		names = append(names, x.name)
	}
	if !slices.Equal(names, []string{"c", "a"}) {
		t.Errorf("got %v, want [c a]", names)
	}
}

func TestMessageGoesToOneDestinationOrBack(t *testing.T) {
	results := map[string]error{"down": io.EOF, "rejects": rejected{io.EOF}, "busy": busy{io.EOF, time.Second}}
	for destinations, want := range map[string]string{
		"":                        "REQ m",
		"down rejects ok another": "down rejects ok FIN m",
		"down rejects":            "down rejects REQ m",
		"busy down":               "busy down REQ m postponed",
		"busy rejects":            "busy rejects REQ m",
	} {
		var got answers
		d := delivery{destinations: newDestinations(inOrder, strings.Fields(destinations)), console: cli.NewConsole(silent)}
		send := func(name string, _ []byte) error {
			got.add(name)
			return results[name]
		}
		if d.deliver(got.message("m"), nil, send) {
			got.add("postponed")
		}
		if line := strings.Join(got.all(), " "); line != want {
			t.Errorf("got %q, want %q", line, want)
		}
	}
}
