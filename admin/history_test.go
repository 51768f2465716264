package admin

import (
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
			s.add(past(0, 1, 1, 1, 1), 0, "n1", always(1))
			s.add(c.other, 0, "n2", always(1))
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

func TestGraphsLeaveReplicatedMessagesToTheNodeThatTookThemOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		a := f.admin()
		laterState(t, a)
		f.set(1, func(n *fakeNode) { n.status, f.answers["/journals"] = "dead", journalsOfThree("n2") })
		state := laterState(t, a)
		for series, depths := range map[string][2]int64{"orders:billing": {100, 0}, "invoices": {7, 7}, "": {287, 87}} {
			var s Series
			past := &storedHistory{&api.History{StepMs: 10_000, Series: []api.Series{{Depth: []int64{depths[0], -1}}}}, time.Now()}
			if s.add(past, 0, "n2", always(state.shareThatStays(state.members.named("n2"), series))); s.Depth[1] != float64(depths[1]) {
				t.Errorf("series %q: got %v, want %v", series, s.Depth, depths)
			}
		}
	})
}

func TestGraphOfAllTopicsCountsReplicatedMessagesOnceAfterANodeIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		all := api.Series{Depth: []int64{107, -1, -1, 50, -1, 7}, InFlight: []int64{0, -1, -1, 0, -1, 0}}
		orders := api.Series{Depth: []int64{100, -1, -1, 20, -1, 0}, InFlight: all.InFlight}
		f.answers["/history"] = api.History{StepMs: 10_000, Series: []api.Series{all, orders}}
		h, err := f.admin().History(t.Context(), Hour, 0, Of{Node: "n2"})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := h.Series[0].Depth, []float64{107, 7, 7, 50, 30, 7}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestGraphsCountReplicatedMessagesOnceThroughATakeover(t *testing.T) {
	type list = []int64
	for name, c := range map[string]struct {
		old, next, takenOver list // replicated messages; the old leader has 7 others too
		want                 Values
	}{
		"it stays away":         {list{90, 90, -1, -1, -1}, list{0, 90, 90, 90, 90}, list{0, 90, 0, 0, 0}, Values{97, 97, 97, 97, 97}},
		"its points are later":  {list{90, 90, 90, -1, -1}, list{0, 90, 90, 90, 90}, list{0, 90, 0, 0, 0}, Values{97, 97, 97, 97, 97}},
		"back within one point": {list{90, 90, 90, 90, 90}, list{0, 90, 0, 0, 0}, list{0, 90, 0, 0, 0}, Values{97, 97, 97, 97, 97}},
		"during a burst":        {list{90, 90, 90, 90, 90}, list{0, 590, 0, 0, 0}, list{0, 90, 0, 0, 0}, Values{97, 597, 97, 97, 97}},
		"a late takeover":       {list{90, -1, -1, -1, -1}, list{0, 0, 90, 90, 90}, list{0, 0, 90, 0, 0}, Values{97, 7, 97, 97, 97}},
	} {
		depth := slices.Clone(c.old)
		for i := range depth {
			depth[i] += 7 * int64(oneIf(depth[i] >= 0))
		}
		var s Series
		for _, one := range []api.Series{{Depth: depth, Replicated: c.old}, {Depth: c.next, Replicated: c.next, TakenOver: c.takenOver}} {
			one.InFlight = make(list, len(depth))
			s.add(&storedHistory{&api.History{StepMs: 600_000, Series: []api.Series{one}}, time.Now()}, 0, "n", always(1))
		}
		s.countTakeoversOnce()
		if !slices.Equal(s.Depth, c.want) {
			t.Errorf("%s: got %v, want %v", name, s.Depth, c.want)
		}
	}
}
