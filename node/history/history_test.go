package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestTrackRoundTrip(t *testing.T) {
	for name, change := range map[string]int{"that always changes": 1, "that sometimes changes": 20, "that rarely changes": 300} {
		t.Run("a series "+name, func(t *testing.T) {
			r := rand.New(rand.NewPCG(1, uint64(change)))
			want := map[int64]values{}
			var tr track
			var v values
			for moment := int64(5); moment < 2000; moment++ {
				if r.IntN(change) == 0 {
					v[r.IntN(maxFields)] = r.Int64N(1 << r.IntN(60))
				}
				if r.IntN(500) == 0 {
					continue // a gap
				}
				tr.add(moment, v)
				want[moment] = v
			}
			next := int64(0)
			tr.each(100, func(moment int64, v *values) {
				if moment < max(next, 100) || want[moment] != *v {
					t.Fatalf("moment %d has %v, want %v", moment, *v, want[moment])
				}
				next = moment + 1
				delete(want, moment)
			})
			for moment := range want {
				if moment >= 100 {
					t.Fatalf("moment %d is lost", moment)
				}
			}
		})
	}
}

// queues is a Sampler whose topics the test sets.
type queues struct {
	mu     sync.Mutex
	topics []api.Topic
}

// Moved never blocks in virtual time. The lock only gives the race detector an order.
func (q *queues) Moved(marks queue.Marks) (moved []api.Topic, gone []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, t := range q.topics {
		mark := uint64(t.MessageCount<<32 + t.Depth)
		for _, c := range t.Channels {
			mark = mark*31 + uint64(c.MessageCount<<32+c.Depth<<16+c.InFlight+c.RequeueCount<<48+c.TimeoutCount<<40)
			mark += uint64(c.PostponeCount)
		}
		if before, known := marks[t.Name]; !known || before != mark {
			marks[t.Name] = mark
			t.Channels = slices.Clone(t.Channels)
			moved = append(moved, t)
		}
	}
	if len(marks) > len(q.topics) {
		for name := range marks {
			if !slices.ContainsFunc(q.topics, func(t api.Topic) bool { return t.Name == name }) {
				delete(marks, name)
				gone = append(gone, name)
			}
		}
	}
	return moved, gone
}

func oneTopic() *queues {
	return &queues{topics: []api.Topic{{Name: "t", Channels: []api.Channel{{Name: "c"}}}}}
}

func (q *queues) publish(n, depth int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := &q.topics[0]
	t.MessageCount += n
	c := &t.Channels[0]
	c.MessageCount += n
	c.Depth = depth
}

func run(t *testing.T, k *Keeper) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = k.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
	})
	synctest.Wait()
}

func TestKeeperRecordsChannelsTopicsAndNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := oneTopic()
		q.publish(5, -7) // 12 messages were there when the node started and are gone
		q.mu.Lock()
		q.topics[0].Channels[0].Depth = 12
		q.mu.Unlock()
		k := New(Options{Queues: q, Quantiles: []float64{0.5}})
		run(t, k)
		for i := range int64(4) {
			q.publish(10, 20+i)
			time.Sleep(step)
			synctest.Wait()
		}
		read := k.Read([]string{"t:c", "t", "", "x"}, false, 0)
		list := read.Series
		if read.StepMs != step.Milliseconds() || read.AgeMs != 0 || len(list[0].Depth) != hourSteps {
			t.Errorf("%d values, one each %d ms, the last %d ms ago", len(list[0].Depth), read.StepMs, read.AgeMs)
		}
		for i, c := range []struct {
			name           string
			depth, in, out []int64
		}{
			{"a channel", []int64{12, 20, 21, 22, 23}, []int64{5, 10, 10, 10, 10}, []int64{0, 2, 9, 9, 9}},
			{"a topic", []int64{12, 20, 21, 22, 23}, []int64{5, 10, 10, 10, 10}, []int64{0, 2, 9, 9, 9}},
			{"the node", []int64{12, 20, 21, 22, 23}, []int64{5, 10, 10, 10, 10}, []int64{0, 2, 9, 9, 9}},
			{"an unknown name", []int64{-1, -1, -1, -1, -1}, []int64{-1, -1, -1, -1, -1}, []int64{-1, -1, -1, -1, -1}},
		} {
			p, last := list[i], hourSteps-5
			if !slices.Equal(p.Depth[last:], c.depth) || !slices.Equal(p.In[last:], c.in) || !slices.Equal(p.Out[last:], c.out) {
				t.Errorf("%s had depth %v, in %v, out %v; want %v, %v, %v", c.name, p.Depth[last:], p.In[last:], p.Out[last:], c.depth, c.in, c.out)
			}
			if p.Depth[last-1] != -1 {
				t.Errorf("%s has values from before it existed", c.name)
			}
		}
		base := k.Base().Topics
		if len(base) != 1 || base[0].MessageCount != 45 || base[0].Channels[0].Depth != 45-22 {
			t.Errorf("the base is %+v", base)
		}
		q.mu.Lock()
		q.topics = nil
		q.mu.Unlock()
		time.Sleep(step)
		synctest.Wait()
		if base := k.Base().Topics; len(base) != 0 {
			t.Errorf("got %+v after the delete, want no topics", base)
		}
	})
}

func TestDayHasPeakDepthsAndSummedCounters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := oneTopic()
		k := New(Options{Queues: q})
		run(t, k)
		for i := range int64(26 * 360) {
			q.publish(2, i%dayFactor)
			time.Sleep(step)
			synctest.Wait()
		}
		synctest.Wait()
		read := k.Read([]string{"t:c"}, true, 0)
		p := read.Series[0]
		if read.StepMs != dayStep.Milliseconds() || len(p.Depth) != daySteps {
			t.Fatalf("%d values, one each %d ms", len(p.Depth), read.StepMs)
		}
		for i := range p.Depth {
			if p.Depth[i] != dayFactor-1 || p.In[i] != 2*dayFactor {
				t.Fatalf("value %d is depth %d and in %d", i, p.Depth[i], p.In[i])
			}
		}
		read = k.Read([]string{"t:c"}, false, 60)
		if p := read.Series[0]; read.StepMs != time.Minute.Milliseconds() || len(p.In) != 60 || p.In[30] != 12 {
			t.Errorf("an hour in 60 points: one each %d ms, %d in", read.StepMs, p.In[30])
		}
	})
}

// TestIdleStepsAreFilledIn compares a keeper that samples only changed topics with one that samples all.
func TestIdleStepsAreFilledIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, r := manyTopics(4), rand.New(rand.NewPCG(1, 2))
		names := []string{"", "topic-0", "topic-0:archive", "topic-1:metrics", "topic-3", "topic-3:archive"}
		lazy, eager := New(Options{Queues: q}), New(Options{Queues: &allChanged{q}})
		run(t, lazy)
		run(t, eager)
		time.Sleep(step / 2) // so that no change coincides with a sample
		for range 200 {
			time.Sleep(time.Duration(r.IntN(100)) * step)
			q.mu.Lock()
			some := &q.topics[r.IntN(3)] // the last one stays idle
			some.MessageCount += 5
			some.Channels[0].MessageCount += 5
			some.Channels[0].Depth = r.Int64N(3)
			some.Channels[0].RequeueCount += r.Int64N(2)
			q.mu.Unlock()
			time.Sleep(time.Duration(r.IntN(3)) * step)
			synctest.Wait()
			for _, day := range []bool{false, true} {
				got, want := lazy.Read(names, day, 0).Series, eager.Read(names, day, 0).Series
				for i := range names {
					g, w := got[i], want[i]
					for at := range w.Depth {
						if g.Depth[at] != w.Depth[at] || g.In[at] != w.In[at] || g.Requeues[at] != w.Requeues[at] {
							t.Fatalf("%v, day %t, moment %d: depth %d, in %d, requeues %d; want %d, %d, %d", names[i], day, at,
								g.Depth[at], g.In[at], g.Requeues[at], w.Depth[at], w.In[at], w.Requeues[at])
						}
					}
				}
			}
		}
	})
}

// allChanged reports every topic as changed each time.
type allChanged struct{ *queues }

func (e *allChanged) Moved(marks queue.Marks) (moved []api.Topic, gone []string) {
	clear(marks)
	return e.queues.Moved(marks)
}

// manyTopics returns topics with two channels each, for churn to change.
func manyTopics(topics int) *queues {
	q := &queues{}
	for i := range topics {
		t := api.Topic{Name: fmt.Sprintf("topic-%d", i)}
		for _, c := range []string{"archive", "metrics"} {
			t.Channels = append(t.Channels, api.Channel{Name: c})
		}
		q.topics = append(q.topics, t)
	}
	return q
}

func (q *queues) churn(r *rand.Rand) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.topics {
		t := &q.topics[i]
		n := r.Int64N(5000)
		t.MessageCount += n
		for k := range t.Channels {
			c := &t.Channels[k]
			c.MessageCount += n
			c.Depth, c.InFlight = r.Int64N(1000), r.Int64N(100)
			c.RequeueCount += r.Int64N(3)
			c.TimeoutCount += r.Int64N(3)
		}
	}
}

func TestMemoryIsBounded(t *testing.T) {
	const topics, limit = 300, 2 << 20
	synctest.Test(t, func(t *testing.T) {
		q, r := manyTopics(topics), rand.New(rand.NewPCG(1, 2))
		var before, after runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&before)
		k := New(Options{Queues: q})
		k.maxBytes = limit
		run(t, k)
		for i := range 3 * hourSteps {
			q.churn(r)
			time.Sleep(step)
			synctest.Wait()
			if n := k.Bytes(); n > limit {
				t.Fatalf("%d bytes after %d steps, more than %d", n, i, limit)
			}
		}
		runtime.GC()
		runtime.ReadMemStats(&after)
		if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 2*limit {
			t.Errorf("the heap grew by %d bytes, Bytes reports %d", grown, k.Bytes())
		}
		list := k.Read([]string{"topic-7:metrics"}, false, 0).Series
		if kept := hourSteps - slices.Index(list[0].In, list[0].In[hourSteps-1]); kept < 1 || list[0].In[hourSteps-1] < 0 {
			t.Error("the newest step was not kept")
		}
	})
}

// BenchmarkSample measures one sample of 5,000 topics with two channels. B/series is the memory for an hour and part of a day.
func BenchmarkSample(b *testing.B) {
	for name, moving := range map[string]bool{"idle": false, "busy": true} {
		b.Run(name, func(b *testing.B) {
			q, r := manyTopics(5000), rand.New(rand.NewPCG(1, 2))
			k := New(Options{Queues: q})
			k.maxBytes = 1 << 30
			b.ReportAllocs()
			for b.Loop() {
				if moving {
					b.StopTimer()
					q.churn(r)
					b.StartTimer()
				}
				k.start = k.start.Add(-step)
				k.sample()
			}
			b.ReportMetric(float64(k.Bytes())/15001, "B/series")
		})
	}
}

func TestTrendsReportGrowthAndIdleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := oneTopic()
		k := New(Options{Queues: q})
		run(t, k)
		if list := k.Trends().Channels; len(list) != 0 {
			t.Errorf("an empty channel has %+v", list)
		}
		time.Sleep(step / 2) // between two samples
		for range 60 {       // ten minutes in which 2 of 10 messages are finished
			q.publish(10, q.topics[0].Channels[0].Depth+8)
			time.Sleep(step)
		}
		want := api.Trend{Topic: "t", Channel: "c", SpanMs: trendSpan.Milliseconds(), In: 300, Out: 60, Grown: 29 * 8, FinishedLately: 6}
		want.InLastMinute, want.OutLastMinute = 60, 12
		for i := range want.Depths {
			want.Depths[i] = int64(60-2*i) * 8
		}
		if all := k.Trends(); len(all.Channels) != 1 || all.Channels[0] != want || all.AgeMs > step.Milliseconds() {
			t.Errorf("while it grows: got %+v, want %+v", all, want)
		}
		time.Sleep(time.Minute)
		if list := k.Trends().Channels; list[0].IdleMs != time.Minute.Milliseconds() || list[0].In != 240 {
			t.Errorf("after a minute without change: %+v", list)
		}
		q.mu.Lock()
		q.topics[0].Channels[0].PostponeCount++
		q.mu.Unlock()
		time.Sleep(step)
		if list := k.Trends().Channels; list[0].IdleMs != 0 || list[0].FailedInARow != 0 {
			t.Errorf("after a message was postponed: %+v", list)
		}
	})
}

func TestTrendsCountTheFailuresOfAChannelInWhichNothingWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := oneTopic()
		k := New(Options{Queues: q})
		run(t, k)
		time.Sleep(step / 2) // between two samples
		for _, c := range []struct {
			finished, failed int64
			after            time.Duration
			want             [3]int64 // FinishedLately, FailedLately, FailedInARow
		}{
			{1000, 1, step, [3]int64{1000, 1, 0}},
			{0, 20, step, [3]int64{1000, 21, 20}},
			{0, 5, 2 * step, [3]int64{0, 25, 25}},
			{0, 0, 2 * trendSpan, [3]int64{0, 0, 25}},
			{1, 0, step, [3]int64{1, 0, 0}},
		} {
			q.publish(c.finished+c.failed, 0)
			q.mu.Lock()
			q.topics[0].Channels[0].Deferred += c.failed
			q.topics[0].Channels[0].RequeueCount += c.failed
			q.mu.Unlock()
			time.Sleep(c.after)
			if list := k.Trends().Channels; len(list) != 1 || [3]int64{list[0].FinishedLately, list[0].FailedLately, list[0].FailedInARow} != c.want {
				t.Errorf("%+v: got %+v", c, list)
			}
		}
		time.Sleep(trendSpan)
		if list := k.Trends().Channels; len(list) != 0 {
			t.Errorf("a channel at rest has %+v", list)
		}
	})
}
