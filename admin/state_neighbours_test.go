package admin

import (
	"context"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
)

func TestIdleNeighbourIsRarelyAskedForItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, fakeStats(1))
		a := f.admin()
		var changes, readings atomic.Uint64
		a.http = nodehttp.InProcess(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			q := req.URL.Query()
			stats := api.Stats{Since: q.Get("since"), Cursor: strconv.FormatUint(changes.Load(), 10)}
			if q.Has("since") && q.Get("include_mem") != "false" {
				stats.Memory = &api.Memory{HeapObjects: readings.Add(1)}
			}
			writeJSON(w, http.StatusOK, stats)
		}))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go a.Run(ctx)
		time.Sleep(3*memberInterval + memberInterval/2)
		for _, step := range []struct {
			name string
			do   func()
			want uint64
		}{
			{"idle polls", func() { time.Sleep(3 * memberInterval) }, 0},
			{"a change", func() { changes.Add(1); time.Sleep(3 * memberInterval) }, 1},
			{"a long rest", func() { time.Sleep(historyInterval) }, 1},
			{"a page", func() { overview(t, a) }, 1},
		} {
			before := readings.Load()
			step.do()
			if got := readings.Load() - before; got != step.want {
				t.Errorf("%s: the memory was read %d times, want %d", step.name, got, step.want)
			}
			if m := a.lastKnown.get("id-n2").Memory; m == nil || m.HeapObjects != readings.Load() {
				t.Errorf("%s: remembered %v, want the last reading", step.name, m)
			}
		}
	})
}

func TestAnswerToAPollExpiresAtATick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, polled := newCache(time.Second), time.Now()
		fetchedAt := func() time.Time {
			at, _ := cached(t.Context(), c, cacheKey{}, cacheTTL, func() (time.Time, error) { return time.Now(), nil })
			return at
		}
		time.Sleep(expiryTick / 10) // the round trip
		first := fetchedAt()
		time.Sleep(time.Until(polled.Add(cacheTTL - time.Millisecond)))
		if !fetchedAt().Equal(first) {
			t.Error("the answer expired before the tick")
		}
		time.Sleep(2 * time.Millisecond)
		if fetchedAt().Equal(first) {
			t.Error("the answer outlasted the tick")
		}
	})
}
