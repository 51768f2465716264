package diskspace

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
)

// btrfs is a testDisk that shows its writes only after a commit. Its sizes are in MB.
type btrfs struct {
	*testDisk
	written, uncounted, commits int64
}

func newBtrfs(free, claimed, lastStop int64) *btrfs {
	d := &btrfs{testDisk: newTestDisk(free, claimed), uncounted: lastStop}
	commit := func() { d.free, d.uncounted, d.commits = d.left(), 0, d.commits+1 }
	d.SetLate(commit, func() int64 { return d.written * mb }, lastStop > 0)
	return d
}

func (d *btrfs) left() int64 { return d.free - d.uncounted }

// fill writes one MB after another, until admit refuses one or the disk is full.
func (d *btrfs) fill(admit func() error) {
	for d.left() > 0 && admit() == nil {
		d.written++
		d.uncounted++
		time.Sleep(time.Second)
	}
}

func TestLateDiskKeepsTheRoomForAStop(t *testing.T) {
	for name, c := range map[string]struct{ free, lastStop int64 }{"a backlog": {3000, 0}, "after a restart": {1000, 700}} {
		synctest.Test(t, func(t *testing.T) {
			d := newBtrfs(c.free, 50, c.lastStop)
			d.fill(func() error { return d.StopRoom.Check(growing("large", 1)) })
			if d.left() != 178 || d.commits > 2 {
				t.Errorf("%s: %d MB are left after %d commits", name, d.left(), d.commits)
			}
		})
	}
}

func TestLateDiskKeepsTheFloorOfItsReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBtrfs(3000, 0, 0)
		j := d.ForJournal(replicas{})
		d.fill(func() error { return j.Admit("small", mb) })
		if floor := reserveForReplicas(4096*mb) / 2 / mb; d.left() < floor-1 || d.left() > floor || d.commits > 2 {
			t.Errorf("%d MB are left after %d commits, want %d", d.left(), d.commits, floor)
		}
	})
}

func TestLateDiskRefusesNothingForWritesThatWereFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newBtrfs(150, 50, 0)
		for ; d.written < 1000; d.written++ {
			if err := d.StopRoom.Check(overflow.Write{Kind: overflow.Passing, ToDisk: mb}); err != nil {
				t.Fatalf("after %d MB: %v", d.written, err)
			}
		}
		if d.commits > 10 {
			t.Errorf("there were %d commits, want one for each 100 MB", d.commits)
		}
	})
}
