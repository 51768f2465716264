package admin

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestSlowRatesAreOfALongerTime(t *testing.T) {
	for name, c := range map[string]struct {
		inFourSeconds, inAMinute, inFiveMinutes int64
		want                                    float64
	}{
		"jobs of 20 s, none just now":   {0, 3, 15, 0.05},
		"jobs of 20 s, one just now":    {1, 3, 15, 0.05},
		"jobs of 100 s":                 {0, 0, 3, 0.01},
		"half a job a second":           {4, 30, 150, 0.5},
		"it began a minute ago":         {1, 30, 30, 0.5},
		"it has hung for a minute":      {0, 0, 120, 0},
		"a fast one has just stopped":   {0, 6000, 30_000, 0},
		"a slow one has a burst":        {32, 3, 15, 8},
		"a fast one is never averaged":  {44, 600, 3000, 11},
		"its first job":                 {1, 0, 0, 0.25},
		"it goes on after a long pause": {2, 0, 150, 0.5},
		"a small batch some time ago":   {0, 0, 20, 0},
	} {
		if got := steadyRate(tally{c.inFourSeconds, 4}, c.inAMinute, c.inFiveMinutes, 300); math.Abs(float64(got)-c.want) > 1e-9 {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestTopicsAndNodesShowTheRateOfTheirSlowChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, fakeStats(1))
		trend := api.Trend{Topic: "topic-0000", Channel: "archive", SpanMs: 300_000, In: 30, InLastMinute: 6, Out: 15, OutLastMinute: 3}
		f.answers = map[string]any{"/history/trends": api.Trends{Channels: []api.Trend{trend}}}
		a := f.admin()
		var s *MeshState
		for range 2 { // the counters do not change in between
			var err error
			if s, err = a.State(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(rateInterval)
		}
		channel, topic, node := s.channelsOf("topic-0000")[0].Rates, s.topic("topic-0000").Rates, s.Nodes[0].Rates
		if want := (Rates{In: 0.2, Out: 0.1}); channel != want || topic != want || node != (Rates{In: 0.1, Out: 0.05}) {
			t.Errorf("the channel has %v, its topic %v and one node %v", channel, topic, node)
		}
	})
}

func TestOnlyASteadyFallGivesAnEstimate(t *testing.T) {
	type depths = [16]int64 // the newest first, 20 s apart
	line := func(now, perStep int64) (all depths) {
		for i := range all {
			all[i] = now + int64(i)*perStep
		}
		return all
	}
	for name, c := range map[string]struct {
		depths     depths
		depth, out int64
		want       time.Duration
	}{
		"one job a second":             {line(1500, 20), 1500, 300, 25 * time.Minute},
		"jobs of 20 s":                 {line(90, 1), 90, 15, 30 * time.Minute},
		"new jobs keep coming":         {line(1500, 20), 1500, 3000, 25 * time.Minute},
		"a burst 40 s ago":             {depths{600, 800, 1000}, 600, 400, time.Minute},
		"workers were added":           {depths{600, 800, 1000, 1200, 1200, 1200, 1200, 1200, 1200}, 600, 900, time.Minute},
		"it grows":                     {line(1500, -20), 1500, 300, 0},
		"it stays":                     {line(1500, 0), 1500, 300, 0},
		"it has stopped shrinking":     {depths{600, 600, 600, 600, 800, 1000, 1200, 1400}, 600, 800, 0},
		"half of it was dropped":       {depths{500, 500, 1000, 1000, 1000}, 500, 0, 0},
		"it wanders under heavy load":  {depths{1000, 1020, 1040, 990, 1030}, 1000, 300_000, 0},
		"a new burst since the sample": {line(1500, 20), 9000, 300, 0},
		"the node reports no depths":   {depths{}, 1500, 300, 0},
		"a billion at a crawl":         {line(1e9, 1), 1e9, 15, longestEstimate},
	} {
		row := &ChannelRow{Queue: Queue{Counts: Counts{Depth: c.depth, Clients: 1}}}
		trend := api.Trend{SpanMs: 300_000, Out: c.out, Depths: c.depths}
		if got := clearsIn(row, trend); (got - c.want).Abs() > c.want/3 {
			t.Errorf("%s: got %v, want about %v", name, got, c.want)
		}
		if row.Clients = 0; clearsIn(row, trend) != 0 {
			t.Errorf("%s: there is an estimate without a consumer", name)
		}
	}
}

func TestEstimateCoversAllNodes(t *testing.T) {
	one := api.Trend{SpanMs: 300_000, Out: 40, Depths: [16]int64{60, 80, 100}}
	row := &ChannelRow{Queue: Queue{Counts: Counts{Depth: 120, Clients: 1}}}
	if got := clearsIn(row, sumTrends(one, one)); got != time.Minute {
		t.Errorf("got %v, want a minute", got)
	}
	if row.Depth = 119; clearsIn(row, sumTrends(one, api.Trend{Depths: [16]int64{60, 60, 60}})) != 2*time.Minute {
		t.Error("119 seconds are not two minutes")
	}
	if got := clearsIn(row, one); got != 0 {
		t.Errorf("got %v from the samples of half the backlog", got)
	}
}

func TestASlowRateReachesCommandsWithoutBecomingZero(t *testing.T) {
	for rate, want := range map[Rate]string{-1.0 / 300: "-0.0033", -0.04: "-0.04", 0.5: "0.5", 1234.56: "1234.6", 0: "0.0", -1e-9: "0.0"} {
		sent, _ := json.Marshal(rate)
		var got Rate
		if err := json.Unmarshal(sent, &got); err != nil || got.Text() != want {
			t.Errorf("%v is sent as %s and shown as %s, want %s", rate, sent, got.Text(), want)
		}
	}
}

// diagnoseAfter returns a channel after some seconds in which its consumers have finished up to two messages
// each. arrivals says how many come in a second, from 1.
func diagnoseAfter(seconds int, arrivals func(second int) int64) ChannelRow {
	trend := api.Trend{SpanMs: 300_000}
	c := ChannelRow{Topic: "t", Name: "c", Queue: Queue{Nodes: []string{"n1"}}}
	c.Clients, c.Ready = 1, 1
	for second := 1; second <= seconds; second++ {
		in, age := arrivals(second), seconds-second
		out := min(2, c.Depth+in)
		c.Depth += in - out
		if age < 300 {
			trend.In, trend.Out, trend.Grown = trend.In+in, trend.Out+out, trend.Grown+in-out
		}
		if age < 60 {
			trend.OutLastMinute += out
		}
		if age <= 300 && age%20 == 0 {
			trend.Depths[age/20] = c.Depth
		}
	}
	d := &stuckDetector{Thresholds: DefaultThresholds, trends: channelTrends{{"t", "c"}: trend}}
	d.diagnoseChannel(&c)
	return c
}

func TestOneBatchThatClearsIsNotFallingBehind(t *testing.T) {
	for name, arrivals := range map[string]func(int) int64{
		"at once":              func(s int) int64 { return 600 * int64(oneIf(s == 1)) },
		"within 40 s":          func(s int) int64 { return 100 * int64(oneIf(s <= 40)) },
		"beside other traffic": func(s int) int64 { return 1 + 2000*int64(oneIf(s == 1)) },
	} {
		for seconds := 90; seconds < 400; seconds += 10 {
			if c := diagnoseAfter(seconds, arrivals); c.Stuck != "" {
				t.Errorf("%s, after %d s: got the alert %q, want none", name, seconds, c.Why)
			}
		}
	}
	for seconds := 180; seconds < 500; seconds += 10 {
		if c := diagnoseAfter(seconds, func(s int) int64 { return 20 * int64(oneIf(s <= 120)) }); c.Stuck != "" {
			t.Errorf("within two minutes, after %d s: got the alert %q, want none", seconds, c.Why)
		}
	}
	deep := diagnoseAfter(100, func(s int) int64 { return 144_200 * int64(oneIf(s == 1)) })
	if want := "144,000 messages waiting; at the present pace it clears in about 20 h"; deep.Why != want {
		t.Errorf("got %q, want %q", deep.Why, want)
	}
}

func TestAChannelThatFallsBehindInBurstsKeepsItsAlert(t *testing.T) {
	for _, period := range []int{1, 30, 60, 120, 240} {
		for _, length := range []int{1, (period + 1) / 2} {
			arrivals := func(s int) int64 { return int64(4 * period / length * oneIf((s-1)%period < length)) }
			for seconds := 300; seconds < 900; seconds += 10 {
				c := diagnoseAfter(seconds, arrivals)
				if c.Stuck != Behind || strings.Contains(c.Why, "/s") {
					t.Fatalf("bursts of %d s every %d s, after %d s: got %q, %q; want %q without a rate", length, period, seconds, c.Stuck, c.Why, Behind)
				}
			}
		}
	}
}
