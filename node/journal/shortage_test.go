package journal

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestShortageEndsAlthoughSomeSpaceOnlySeemsFree(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *Topic){
		"the log has reserved it": func(t *testing.T, topic *Topic) { publish(t, topic, "begins a file") },
		"a backup holds it": func(t *testing.T, topic *Topic) {
			t.Cleanup(topic.journal.Hold().Release)
			topic.expireBefore(1000)
			time.Sleep(time.Minute)
		},
	} {
		inBubble(t, name, func(t *testing.T) {
			disk := newDisk(1)
			var capacity atomic.Int64
			capacity.Store(1 << 40)
			shortage := func() int64 { return int64(disk.Size()) - capacity.Load() }
			topic := openOn(t, disk, Options{fileBytes: 256 << 10, Shortage: shortage}).topic("orders")
			topic.Retain(Retention{Age: time.Hour})
			fill(t, topic, 0, 21)
			topic.Pass()
			time.Sleep(time.Minute)
			prepare(t, topic)
			capacity.Store(int64(disk.Size() - 100_000))
			time.Sleep(time.Minute)
			publish(t, topic, "next")
			if left := topic.Retained(); shortage() > 0 || left < 1000 {
				t.Errorf("%d bytes are lacking after the next publish, and %d messages are retained", shortage(), left)
			}
		})
	}
}

func TestHistoryAmongSmallUnfinishedMessagesEndsAShortage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		shortage := func() int64 { return int64(disk.Size()) - 1_500_000 }
		topic, c := orders(t, openOn(t, disk, Options{fileBytes: 256 << 10, Shortage: shortage}))
		topic.Retain(Retention{Age: time.Hour})
		publishUneven(t, topic, c.cursor, 100_000)
		time.Sleep(time.Minute)
		if shortage() > 0 || disk.Size() < 800_000 {
			t.Errorf("got %d bytes of files, want somewhat less than 1.5 MB", disk.Size())
		}
	})
}

func TestShortageEndsAlthoughTrafficRenewsTheWaste(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		var capacity atomic.Int64
		capacity.Store(1 << 40)
		shortage := func() int64 { return int64(disk.Size()) - capacity.Load() }
		j := openOn(t, disk, Options{fileBytes: 16 << 10, Shortage: shortage})
		history, busy := j.topic("orders"), j.topic("busy")
		history.Retain(Retention{Age: time.Hour})
		fill(t, history, 0, 21)
		history.Pass()
		time.Sleep(time.Minute)
		capacity.Store(int64(disk.Size() + 20_000))
		hadRoom := false
		for i := range 400 {
			publish(t, busy, strings.Repeat("x", 4000))
			must(t, busy.Empty())
			time.Sleep(100 * time.Millisecond)
			hadRoom = hadRoom || (i > 100 && shortage() <= 0)
		}
		if left := history.Retained(); !hadRoom || left < 1000 {
			t.Errorf("the disk had room: %t, and %d messages are retained", hadRoom, left)
		}
	})
}
