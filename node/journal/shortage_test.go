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

// Compaction ends the log's file, which gives room only until the next write preallocates another.
func TestMomentOfRoomDoesNotEndAShortage(t *testing.T) {
	const fileBytes = 4 << 10
	for name, c := range map[string]struct {
		room     int   // bytes, while the log has no open file
		retained int64 // messages afterwards
	}{
		"the file does not fit": {fileBytes - 100, 400},
		"the file fits":         {fileBytes + 300, 500},
	} {
		inBubble(t, name, func(t *testing.T) {
			disk := newDisk(1)
			var capacity atomic.Int64
			capacity.Store(1 << 40)
			shortage := func() int64 { return int64(disk.Size()) - capacity.Load() }
			j := openOn(t, disk, Options{fileBytes: fileBytes, Shortage: shortage})
			history, busy := j.topic("orders"), j.topic("busy")
			writeAndWait := func(pause time.Duration) {
				publish(t, busy, "x")
				must(t, busy.Empty())
				time.Sleep(pause)
			}
			history.Retain(Retention{Age: time.Hour})
			fill(t, history, 0, 5)
			history.Pass()
			writeAndWait(time.Minute)
			capacity.Store(int64(disk.Size() + c.room))
			for range 10 {
				writeAndWait(2 * time.Second)
			}
			writeAndWait(0)
			if left := history.Retained(); shortage() > 0 || left != c.retained {
				t.Errorf("%d bytes are lacking and %d messages are retained, want room and %d", shortage(), left, c.retained)
			}
		})
	}
}
