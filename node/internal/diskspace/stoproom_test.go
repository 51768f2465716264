package diskspace

import (
	"errors"
	"math"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// testDisk has 4,096 MB, and so a margin of 128 MB, of which 4 are for state files.
type testDisk struct {
	*Manager
	free     int64 // in MB
	measured int
	delay    time.Duration
	next     overflow.Write
}

func newTestDisk(free, claimed int64) *testDisk {
	d := &testDisk{free: free}
	d.Manager = New(func() (int64, int64) {
		d.measured++
		time.Sleep(d.delay)
		return d.free * mb, 4096 * mb
	}, nil)
	d.Watch(Users{
		Measure:      func() (Use, error) { return Use{Waiting: map[string]int64{"large": 2000 * mb, "small": 10 * mb}}, nil },
		NextOverflow: func(string) overflow.Write { return d.next },
	})
	d.StopRoom.Claim(claimed * mb)
	return d
}

func growing(topic string, size int64) overflow.Write {
	return overflow.Write{Topic: topic, Kind: overflow.Growing, ToDisk: size * mb}
}

func TestEachKindOfWriteLeavesItsSpace(t *testing.T) {
	for name, c := range map[string]struct {
		write           overflow.Write
		claimed, leaves int64
	}{
		"a sidecar's drain":        {overflow.Write{Kind: overflow.Rescue}, 50, 0},
		"a worker keeps up":        {overflow.Write{Kind: overflow.Passing}, 50, 50},
		"others take it in memory": {overflow.Write{Kind: overflow.Passing, ToMemory: 7 * mb}, 50, 57},
		"a copy":                   {overflow.Write{Kind: overflow.Replacing}, 50, 54},
		"a small backlog":          {growing("small", 0), 50, 64},
		"a large backlog":          {growing("large", 0), 50, 178},
		"much memory":              {growing("large", 0), 5000, 1024},
	} {
		c.write.ToDisk = mb
		if err := newTestDisk(c.leaves+1, c.claimed).StopRoom.Begin(c.write); err != nil {
			t.Errorf("%s: got %v, although %d MB stay free", name, err, c.leaves)
		}
		d := newTestDisk(c.leaves, c.claimed)
		if err := d.StopRoom.Begin(c.write); !errors.Is(err, journal.ErrFull) {
			t.Errorf("%s: got %v, although less than %d MB stay free", name, err, c.leaves)
		}
		if d.StopRoom.TurnOff(); d.StopRoom.Begin(c.write) != nil {
			t.Errorf("%s is refused with the room turned off", name)
		}
	}
}

func TestWritesUnderWayCountAsWritten(t *testing.T) {
	room, w := &newTestDisk(128+15, 0).StopRoom, growing("large", 10)
	if first, second := room.Begin(w), room.Begin(w); first != nil || second == nil {
		t.Errorf("got %v and %v, with room for one", first, second)
	}
	if room.End(w); room.Begin(w) != nil {
		t.Error("a write is refused for one that consumers have freed")
	}
}

func TestSlowDiskIsRarelyMeasured(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, w := newTestDisk(2000, 0), growing("large", 1)
		d.delay = 150 * time.Millisecond
		for range 100 {
			if err := d.StopRoom.Begin(w); err != nil {
				t.Fatal(err)
			}
			d.StopRoom.End(w)
			time.Sleep(20 * time.Millisecond)
		}
		if d.measured != 1 {
			t.Errorf("it was measured %d times", d.measured)
		}
	})
}

func TestRefusalIsReportedUntilItsCauseHasGone(t *testing.T) {
	for name, relieve := range map[string]func(*testDisk){
		"space is freed":                     func(d *testDisk) { d.free = 2000 },
		"the topic fits into memory again":   func(d *testDisk) { d.next = overflow.Write{} },
		"its worker keeps up without memory": func(d *testDisk) { d.next.Kind = overflow.Passing },
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newTestDisk(130, 0)
			d.next = growing("large", 1)
			refusal := d.StopRoom.Begin(growing("large", 5))
			time.Sleep(time.Hour)
			if refusal == nil || d.StopRoom.Health() == nil || !slices.Equal(d.Largest(5), []string{"large"}) {
				t.Errorf("after the answer %v, the health is %v, and %q are named", refusal, d.StopRoom.Health(), d.Largest(5))
			}
			if relieve(d); d.StopRoom.Health() != nil || len(d.Largest(5)) > 0 {
				t.Errorf("%s, but the health is %v, and %q are named", name, d.StopRoom.Health(), d.Largest(5))
			}
		})
	}
}

func TestDurableBacklogLeavesRoomForMoreMemoryThanTheReserve(t *testing.T) {
	for free, want := range map[int64]string{628: "", 627: "large"} {
		d := newTestDisk(free, 500)
		got := refusedBy(d.StopRoom.AdmitDurable)
		named := topicsThat(func(topic string) bool { return slices.Contains(d.Largest(5), topic) })
		if got != want || named != want {
			t.Errorf("with %d MB free, %q is refused and %q is named, want %q", free, got, named, want)
		}
	}
}

func TestFilesAreSmallOnSmallOrNearlyFullDisks(t *testing.T) {
	for _, c := range []struct{ free, total, want int64 }{{64, 64, 1}, {6400, 6400, 100}, {32, 6400, 2}, {0, 6400, 1}, {0, 1 << 20, 32}} {
		if got := fileSizeFor(c.free*mb, c.total*mb); got != c.want*mb {
			t.Errorf("with %d of %d MB free: got %d bytes, want %d MB", c.free, c.total, got, c.want)
		}
	}
}

func TestStopLimitsItsFilesOnlyOnANearlyFullDisk(t *testing.T) {
	for free, want := range map[int64]int64{2000: math.MaxInt64, 1100: 64 * mb, 1000: 64 * mb} {
		room := &newTestDisk(free, 0).StopRoom
		if err := room.Begin(growing("large", 1)); err != nil || room.StopFileSize() != want {
			t.Errorf("with %d MB free: got %d and %v, want %d", free, room.StopFileSize(), err, want)
		}
	}
}

func TestWhatEndsARefusal(t *testing.T) {
	refused := overflow.Write{Topic: "large", Kind: overflow.Growing, ToDisk: 2000 * mb, ToMemory: 100 * mb}
	later := func(free int64, next overflow.Write) func(*testDisk) {
		return func(d *testDisk) {
			d.free, d.next = free, next
			time.Sleep(time.Minute)
		}
	}
	for name, c := range map[string]struct {
		then func(*testDisk)
		ends bool
	}{
		"nothing":                        {func(*testDisk) {}, false},
		"free space":                     {func(d *testDisk) { d.free = 4000 }, true},
		"a smaller write of its kind":    {func(d *testDisk) { d.StopRoom.Begin(growing("large", 1)) }, true},
		"a sidecar's write":              {func(d *testDisk) { d.StopRoom.Begin(overflow.Write{Topic: "large", ToDisk: mb}) }, false},
		"free memory, on a full disk":    {later(0, overflow.Write{}), true},
		"room for a quarter of the disk": {later(1024+128+100, growing("large", 1)), true},
		"not for the copies in memory":   {later(1024+128+99, growing("large", 1)), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newTestDisk(130, 0)
			d.StopRoom.Begin(refused)
			if c.then(d); (d.StopRoom.Health() == nil) != c.ends || (len(d.StopRoom.refused) == 0) != c.ends {
				t.Errorf("after %s the health is %v, and it remembers %v", name, d.StopRoom.Health(), d.StopRoom.refused)
			}
		})
	}
}

func TestRefusalDuringAHealthCheckIsNotForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, w := newTestDisk(0, 0), growing("large", 1)
		d.StopRoom.Begin(w)
		time.Sleep(time.Minute)
		d.usage.users.Load().NextOverflow = func(string) overflow.Write {
			d.StopRoom.Begin(w)
			return overflow.Write{}
		}
		if d.StopRoom.Health(); d.StopRoom.Health() == nil {
			t.Error("the disk counts as healthy")
		}
	})
}

func TestRefusalOfADurableBacklogEndsWithFreeSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestDisk(100, 500)
		d.StopRoom.AdmitDurable("large")
		d.StopRoom.Begin(growing("large", 1))
		d.StopRoom.Begin(growing("small", 1))
		if got := d.Largest(5); !slices.Equal(got, []string{"large", "small"}) {
			t.Errorf("%q are named", got)
		}
		if d.free = 2000; d.StopRoom.Health() != nil || d.StopRoom.refusesDurable.Load() {
			t.Error("the refusal lasts")
		}
	})
}

func TestDurableBacklogLeavesRoomForLittleMemory(t *testing.T) {
	for free, want := range map[int64]string{40: "", 39: "large"} {
		if got := refusedBy(newTestDisk(free, 20).StopRoom.AdmitDurable); got != want {
			t.Errorf("with %d MB free, %q is refused, want %q", free, got, want)
		}
	}
}

func TestDurableBacklogIsLeftToTheReserveIfThatHoldsAStop(t *testing.T) {
	if d := newTestDisk(1, 1); d.StopRoom.AdmitDurable("large") != nil || d.measured > 0 {
		t.Error("the publish has asked the disk")
	}
}

func TestSlowMeasurementMissesNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, w := newTestDisk(128+15, 0), growing("large", 10)
		d.StopRoom.Begin(w)
		d.delay = time.Minute
		time.AfterFunc(time.Second, func() { d.StopRoom.End(w) })
		if d.StopRoom.Check(w) == nil {
			t.Error("a write that has ended during the measurement is not counted")
		}
		d.free = 0
		if time.Sleep(longestLife); d.StopRoom.Check(growing("large", 1)) == nil {
			t.Error("the writes of other programs go unnoticed")
		}
	})
}

func TestFirstFileSizeWaitsForNoLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		room := &newTestDisk(160, 0).StopRoom
		room.measuring.Lock()
		defer room.measuring.Unlock()
		if size, atStop := room.FileSize(), room.StopFileSize(); size != 10*mb || atStop != 64*mb {
			t.Errorf("files have %d MB, and %d MB at a stop, want 10 and 64", size/mb, atStop/mb)
		}
	})
}

func TestDiskOfUnknownSizeRefusesNothing(t *testing.T) {
	for free, total := range map[int64]int64{-1: 4096 * mb, 0: 0} {
		room := &New(func() (int64, int64) { return free, total }, nil).StopRoom
		if size, err := room.FileSize(), room.Begin(growing("t", 1)); size < 100*mb || err != nil || !room.MayHaveRecovered() {
			t.Errorf("with %d of %d bytes free: %v, and files of %d bytes", free, total, err, size)
		}
	}
}

func TestFullDiskIsTriedAgainWithRoomForSeveralBatches(t *testing.T) {
	for _, c := range []struct {
		free, total int64
		want        bool
	}{{15, 4096, false}, {16, 4096, true}, {1, 8, false}, {2, 8, true}} {
		if got := New(func() (int64, int64) { return c.free * mb, c.total * mb }, nil).StopRoom.MayHaveRecovered(); got != c.want {
			t.Errorf("with %d of %d MB free: got %t", c.free, c.total, got)
		}
	}
}

func TestLackOfSpaceIsRecognizedWhetherForeseenOrNot(t *testing.T) {
	for err, want := range map[error]bool{errNoRoomToStop: true, syscall.ENOSPC: true, syscall.EIO: false} {
		if got := new(StopRoom).IsFull(err); got != want {
			t.Errorf("%v: got %t", err, got)
		}
	}
}

func TestOnlyQueuesWithMessagesInMemoryNeedFilesAtAStop(t *testing.T) {
	r := &newTestDisk(1000, 0).StopRoom
	idle := r.Files()
	r.CountClaimant(10)
	if got := r.Files() - idle; got != 30 {
		t.Errorf("ten queues need %d files", got)
	}
}
