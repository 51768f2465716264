package journal

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSmallRunsAreReadFromDiskTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		topic, c := orders(t, openOn(t, disk, Options{}))
		for _, body := range numbered(0, aheadRuns+2) {
			publish(t, topic, body)
		}
		time.Sleep(3 * cacheTime)
		c.take(t, 1)
		disk.Unreadable.Store(1 << 20)
		c.cursor.Want(2 * aheadRuns)
		synctest.Wait()
		if n := c.count(); n != aheadRuns+1 {
			t.Errorf("got %d messages from one visit to the disk, want %d", n, aheadRuns+1)
		}
		disk.Unreadable.Store(0)
		if got := c.take(t, aheadRuns+2); !slices.Equal(got, numbered(0, aheadRuns+2)) {
			t.Errorf("got %q, want all messages in order", got)
		}
	})
}
