package registry

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// BenchmarkJoin measures the merges of a node that joins a mesh of 50 in which every topic is on every node.
func BenchmarkJoin(b *testing.B) {
	asks := New(Options{ID: id(0)}, &fakeMembership{})
	var chunks [][]byte
	for n := range 50 {
		other, all := newTest(n+1), map[string]Topic{}
		for i := range 500 {
			all[fmt.Sprintf("some.topic.of.some.team.%05d", i)] = with("archive", "billing")
		}
		other.SetTopics(all)
		chunks = append(chunks, other.Answer(asks.Missing(other.Digest()))...)
	}
	b.ReportAllocs()
	for b.Loop() {
		r := New(Options{ID: id(0)}, &fakeMembership{})
		for _, c := range chunks {
			if _, err := r.Merge(c); err != nil {
				b.Fatal(err)
			}
		}
		r.tick()
	}
}

// registerFleet registers stock nsqds with five topics of three channels each.
func registerFleet(r *Registry, first, count int) (fleet []*RegisteredNsqd) {
	for i := range count {
		n := identifyNsqd(r, fmt.Sprint("host-", first+i))
		for k := range 15 {
			n.Register(fmt.Sprint("t", k/3), fmt.Sprint("c", k%3))
		}
		fleet = append(fleet, n)
	}
	return fleet
}

// BenchmarkReplaceNsqd measures how the cost of an nsqd that goes and comes depends on the size of its fleet.
func BenchmarkReplaceNsqd(b *testing.B) {
	for _, size := range []int{50, 1000, 5000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			before := heapInUse()
			r := newTest(1)
			fleet := registerFleet(r, 0, size)
			perEntry := (heapInUse() - before) / float64(r.own.live)
			for i := 0; b.Loop(); i = (i + 1) % size {
				fleet[i].Disconnect()
				fleet[i] = registerFleet(r, i, 1)[0]
			}
			b.ReportMetric(perEntry, "B/entry")
		})
	}
}

func heapInUse() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

func TestWatchersGetAFleetInBatchesAndLookupsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1000
		r := newTest(1)
		runUntilCleanup(t, r)
		var seen atomic.Pointer[View]
		go func() {
			for t.Context().Err() == nil {
				seen.Store(r.Lookups.View())
				select {
				case <-seen.Load().Changed():
				case <-t.Context().Done():
				}
			}
		}()
		for i := range size {
			time.Sleep(time.Millisecond)
			registerFleet(r, i, 1)
		}
		if got := len(r.Lookups.View().Topic("t4").Producers()); got != size {
			t.Errorf("a lookup after the last registration lists %d", got)
		}
		if views := r.Lookups.View().Revision(); views > size {
			t.Errorf("%d changes made %d views", 16*size, views)
		}
		time.Sleep(maxWakeDelay)
		synctest.Wait()
		if seen.Load() != r.Lookups.View() {
			t.Error("the watcher was not woken for the last changes")
		}
	})
}

func TestALargeDocumentIsFollowedByDeltas(t *testing.T) {
	r := newTest(1)
	fleet := registerFleet(r, 0, 1500)
	known := r.own.version
	for _, n := range fleet[:250] {
		n.Disconnect()
	}
	if changes := r.own.version - known; changes <= maxRecent || known < r.own.floor {
		t.Errorf("after %d changes deltas start at %d, and a peer has %d", changes, r.own.floor, known)
	}
}
