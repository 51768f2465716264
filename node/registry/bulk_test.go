package registry

import (
	"fmt"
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

func TestLargeRebuildIsPostponed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := New(Options{ID: id(0)}, &fakeMembership{})
		runUntilCleanup(t, r)
		synctest.Wait() // so that the first tick of Run is over
		other := newTest(1)
		many := map[string]Topic{}
		for i := range lazyTopics + 1 {
			many[fmt.Sprint("t", i)] = with("c")
		}
		other.SetTopics(many)
		postpone := func() { // as if a rebuild had just taken long
			r.mu.Lock()
			defer r.mu.Unlock()
			r.index.postponeUntil = r.clock.now() + time.Second
		}
		postpone()
		pull(t, r, other)
		if got := len(r.View().Topics()); got != 0 || !r.index.views.lagging.Load() {
			t.Errorf("got %d topics, want 0 while the rebuild is postponed", got)
		}
		time.Sleep(time.Second + time.Millisecond)
		if got := len(r.View().Topics()); got != len(many) {
			t.Errorf("got %d topics, want %d", got, len(many))
		}
		other.RemoveTopic("t0")
		other.SetTopic("t1", with("c", "d"))
		pull(t, r, other)
		if r.View().Topic("t0") != nil {
			t.Error("a small change was postponed")
		}
		for name := range many {
			many[name] = with("c", "new")
		}
		other.SetTopics(many)
		postpone()
		pull(t, r, other)
		if got := r.Channels("t1"); len(got) != 2 || got[1] != "new" {
			t.Errorf("a new topic would start with %v", got)
		}
	})
}
