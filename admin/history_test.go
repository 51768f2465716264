package admin

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestGraphsKeepDepthOfUnreachableNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Second) // past the start of a step
		past := func(away time.Duration, depth ...int64) *storedHistory {
			return &storedHistory{&api.History{StepMs: 10_000, Series: []api.Series{{Depth: depth, In: slices.Repeat([]int64{10}, len(depth))}}}, time.Now().Add(-away)}
		}
		for name, c := range map[string]struct {
			other *storedHistory
			depth []float64
			gap   time.Duration
		}{
			"it answers":       {past(0, 7, 7, 7, 8), []float64{8, 8, 8, 9}, 0},
			"it is away":       {past(20*time.Second, 5, 6, 7, 8), []float64{8, 9, 9, 9}, 20 * time.Second},
			"for a long time":  {past(time.Hour, 5, 6, 7, 8), []float64{9, 9, 9, 9}, 30 * time.Second},
			"it was restarted": {past(0, 7, -1, -1, 3), []float64{8, 8, 8, 4}, 20 * time.Second},
			"it is new":        {past(0, -1, -1, 3, 3), []float64{1, 1, 4, 4}, 0},
		} {
			before := slices.Clone(c.other.Series[0].Depth)
			s := Series{}
			s.add(past(0, 1, 1, 1, 1), 0, "n1")
			s.add(c.other, 0, "n2")
			var gap time.Duration
			for _, g := range s.Gaps {
				gap += g.To.Sub(g.From)
			}
			if !slices.Equal(s.Depth, c.depth) || gap != c.gap || len(s.Gaps) > 1 {
				t.Errorf("%s: depth is %v with gaps %v, want %v and %v", name, s.Depth, s.Gaps, c.depth, c.gap)
			}
			if !slices.Equal(c.other.Series[0].Depth, before) {
				t.Errorf("%s: a shared answer was modified", name)
			}
		}
	})
}

func TestGraphOfAllTopicsCountsReplicatedMessagesOnceAfterANodeIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		all := api.Series{Depth: []int64{107, -1, -1, 50, -1, 7}, InFlight: []int64{0, -1, -1, 0, -1, 0}}
		all.Replicated = []int64{100, -1, -1, 20, -1, 0}
		f.answers["/history"] = api.History{StepMs: 10_000, Series: []api.Series{all}}
		h, err := f.admin().History(t.Context(), Hour, 0, Of{Node: "n2"})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := h.Series[0].Depth, []float64{107, 7, 7, 50, 30, 7}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestGraphsLeaveReplicatedMessagesToTheNodeThatTookThemOver(t *testing.T) {
	type list = []int64
	var s Series
	for _, one := range []api.Series{
		{Depth: list{80, -1, -1}, InFlight: list{20, -1, -1}, Replicated: list{90, -1, -1}},
		{Depth: list{0, 0, 90}, InFlight: list{0, 0, 0}, Replicated: list{0, 0, 90}},
	} {
		s.add(&storedHistory{&api.History{StepMs: 600_000, Series: []api.Series{one}}, time.Now()}, 0, "n")
	}
	if !slices.Equal(s.Depth, Values{80, 8, 98}) || !slices.Equal(s.InFlight, Values{20, 2, 2}) {
		t.Errorf("got %v waiting and %v in flight", s.Depth, s.InFlight)
	}
}

func TestGraphsShowNoDipBeforeACrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		event := func(kind Kind, minutesAgo time.Duration) AuditEntry {
			return AuditEntry{When: time.Now().Add(time.Second - minutesAgo*time.Minute), Action: Action{Kind: kind, Nodes: []string{"n2"}}}
		}
		gap := []int64{420, -1, -1, -1, -1, 420}
		for name, c := range map[string]struct {
			in     []int64
			events []AuditEntry
			want   string
		}{
			"it dies and returns":       {gap, []AuditEntry{event(Crashed, 1), event(Died, 3)}, "[11 NaN NaN 4 4 11]"},
			"it restarts at once":       {gap, []AuditEntry{event(Crashed, 1)}, "[11 NaN NaN NaN NaN 11]"},
			"it is stopped":             {gap, []AuditEntry{event(Started, 1), event(Stopped, 5)}, "[11 4 4 4 4 11]"},
			"it had not saved yet":      {[]int64{-1, -1, -1, -1, -1, 420}, []AuditEntry{event(Joined, 4), event(Died, 2)}, "[4 4 NaN NaN 4 11]"},
			"it did not have the topic": {[]int64{-1, -1, -1, -1, -1, -1}, []AuditEntry{event(Died, 2)}, "[4 4 4 4 4 4]"},
		} {
			past := func(in []int64) *storedHistory {
				return &storedHistory{&api.History{StepMs: 60_000, Series: []api.Series{{In: in}}}, time.Now()}
			}
			var s Series
			s.add(past(c.in), 0, "n2", crashedRuns(c.events, "n2")...)
			s.add(past(slices.Repeat([]int64{240}, 6)), 0, "n1", crashedRuns(c.events, "n1")...)
			s.hideIncompleteRates()
			if got := fmt.Sprint(s.In); got != c.want {
				t.Errorf("%s: the rates are %s, want %s", name, got, c.want)
			}
		}
	})
}
