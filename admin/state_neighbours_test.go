package admin

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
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

func TestDeadNodeDoesNotGetTheCountersOfItsSuccessorAtAnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := replicatedFleet()
		witness := f.admin()
		laterState(t, witness)
		f.addressless = []api.Member{{ID: "id-n2", Name: "n2", Status: "dead", BroadcastAddress: "10.0.0.2", HTTPPort: 4151}}
		f.set(1, func(n *fakeNode) { n.name, n.stats = "successor", encodeTopics() })
		laterState(t, witness)
		for range 100 { // the order of a map must not decide
			if got := witness.lastKnown.identityOf(f.address(1)); got != "id-successor" {
				t.Fatalf("the address stands for %s", got)
			}
		}

		f.set(1, func(n *fakeNode) { n.name, n.status, f.addressless = "n2", "dead", nil }) // for a node that has not met the successor
		a := f.admin()
		a.http = nodehttp.InProcess(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			writeJSON(w, http.StatusOK, witness.RememberedJSON(cmp.Or(req.FormValue("id"), req.FormValue("node"))))
		}))
		if n := laterState(t, a).Risk().Nodes[0]; n.Node != "n2" || n.OnDisk == 0 {
			t.Errorf("got %+v, want the messages of n2", n)
		}
	})
}
