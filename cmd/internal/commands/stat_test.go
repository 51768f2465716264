package commands

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
)

func TestRates(t *testing.T) {
	now := time.Now()
	type nodes = map[string][]admin.Flow
	flow := func(messages, depth int64) []admin.Flow {
		return []admin.Flow{{Topic: "t", Messages: messages, Depth: depth}}
	}
	var m meter
	for step, c := range []struct {
		nodes   nodes
		in, out float64
	}{
		{nodes{"a": flow(1000, 1000)}, 0, 0},                     // the baseline
		{nodes{"a": flow(1100, 1050), "b": flow(900, 0)}, 10, 5}, // b is new, so its counters are not traffic
		{nodes{"b": flow(950, 50)}, 5, 0},                        // a is gone
		{nodes{"b": flow(20, 0)}, 2, 2},                          // b has restarted
		{nodes{"b": flow(20, 30)}, 0, 0},                         // more on disk than came: never negative
	} {
		now = now.Add(10 * time.Second)
		got := m.measure(&admin.Traffic{Flows: c.nodes}, now)[channelKey{"t", ""}]
		if got.In != c.in || got.Out != c.out {
			t.Errorf("step %d: got in %v, out %v, want %v, %v", step, got.In, got.Out, c.in, c.out)
		}
	}
}

func TestStatTableShowsTheBusiest(t *testing.T) {
	rates := map[channelKey]rate{}
	for i, name := range []string{"a", "b", "c", "d"} {
		rates[channelKey{name, ""}] = rate{In: float64(i), counters: counters{Nodes: 1}}
	}
	var b bytes.Buffer
	s := &statTable{out: &b, live: true, top: 2}
	for range 2 {
		if err := s.show(rates, nil); err != nil {
			t.Fatal(err)
		}
	}
	first, second, again := strings.Cut(b.String(), "\x1b[4A\x1b[J") // head, two rows, and the note
	if !again || !strings.Contains(second, "\nc ") || !strings.Contains(second, "\nd ") || strings.Contains(first, "\na ") ||
		!strings.Contains(first, "2 rows that are quieter") {
		t.Errorf("got %q", b.String())
	}
	b.Reset()
	if err := (&statTable{out: &b, top: 2}).show(rates, nil); err != nil || strings.Count(b.String(), "\n") != 5 {
		t.Errorf("in a file all rows are shown: %q", b.String())
	}
}
