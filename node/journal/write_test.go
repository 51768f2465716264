package journal

import (
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

// openCountingSyncs returns a journal whose log takes a millisecond for each sync, and calls synced for each.
func openCountingSyncs(t *testing.T, synced func()) (*Topic, *consumer) {
	disk := new(testdisk.Disk)
	topic, c := orders(t, open(t, t.TempDir(), Options{Disk: disk}))
	publish(t, topic, "first") // which creates the log
	c.finish(c.take(t, 1)...)
	must(t, topic.Flush())
	disk.Before(func(op testdisk.Op, name string) error {
		if op == testdisk.Sync && strings.HasSuffix(name, ".log") {
			synced()
			time.Sleep(time.Millisecond)
		}
		return nil
	})
	return topic, c
}

func TestASlowJobCostsOneSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 10 // they end before the log's timer syncs it
		var syncs atomic.Int64
		topic, c := openCountingSyncs(t, func() { syncs.Add(1) })
		for i, body := range numbered(0, jobs) {
			publish(t, topic, body)
			c.take(t, i+2)
			time.Sleep(2 * flushDelay)
			c.finish(body)
			time.Sleep(2 * flushDelay)
		}
		if syncs.Load() != jobs {
			t.Errorf("%d jobs took %d syncs", jobs, syncs.Load())
		}
	})
}

func TestFinishesSurviveAKillSoonAndAPowerCutOnceFlushed(t *testing.T) {
	for name, c := range map[string]struct {
		await        func(*Journal) error
		isOnlyKilled bool
	}{
		"a kill":             {func(*Journal) error { return nil }, true},
		"a flush":            {(*Journal).Flush, false},
		"more than a second": {func(*Journal) error { time.Sleep(1100 * time.Millisecond); return nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			forSeeds(t, 8, func(t *testing.T, seed uint64) {
				disk := newDisk(seed)
				j := openOn(t, disk, Options{})
				topic, worker := orders(t, j)
				publish(t, topic, "a")
				worker.finish(worker.take(t, 1)...)
				time.Sleep(2 * flushDelay)
				must(t, c.await(j))
				_, worker = orders(t, openOn(t, disk.Restart(c.isOnlyKilled), Options{}))
				if n := worker.cursor.Depth(); n != 0 {
					t.Errorf("%d finished messages are back", n)
				}
			})
		})
	}
}

func TestALonePublisherWritesForItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var byRunLoop atomic.Int64
		topic, _ := openCountingSyncs(t, func() {
			if strings.Contains(string(debug.Stack()), "(*Journal).run(") {
				byRunLoop.Add(1)
			}
		})
		began := time.Now()
		for _, body := range numbered(0, 100) {
			time.Sleep(7 * time.Microsecond) // the way to the client and back, in which the run loop ends its turn
			publish(t, topic, body)
		}
		if timerChecks := int64(time.Since(began) / flushDelay); byRunLoop.Load() > timerChecks { // each makes the loop write once
			t.Errorf("the run loop has written %d of 100 publishes", byRunLoop.Load())
		}
	})
}

func TestPublishersThatAwaitEachAnswerShareEachSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const publishers, each = 4, 100
		var syncs atomic.Int64
		topic, _ := openCountingSyncs(t, func() { syncs.Add(1) })
		var all sync.WaitGroup
		for i := range publishers {
			all.Go(func() {
				for _, body := range numbered(i*each, (i+1)*each) {
					time.Sleep(time.Duration(i+1) * 50 * time.Microsecond) // the way to the client and back
					publish(t, topic, body)
				}
			})
		}
		all.Wait()
		if syncs.Load() > each+each/10 {
			t.Errorf("%d publishers of %d messages each took %d syncs", publishers, each, syncs.Load())
		}
	})
}

// Without any wait for each other they would take one sync and a half, on average.
func TestPublishersThatGoByAClockLoseLittleByWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages, syncTime = 500, time.Millisecond
		topic, _ := openCountingSyncs(t, func() {})
		var all sync.WaitGroup
		var waited atomic.Int64
		for _, body := range numbered(0, messages) {
			time.Sleep(syncTime * 3 / 10)
			all.Go(func() {
				began := time.Now()
				publish(t, topic, body)
				waited.Add(int64(time.Since(began)))
			})
		}
		all.Wait()
		if syncs := float64(waited.Load()/messages) / float64(syncTime); syncs > 2.25 {
			t.Errorf("a publish takes as long as %.2f syncs", syncs)
		}
	})
}
