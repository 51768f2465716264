package journal

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestOldestTimeOfABacklogOnDisk(t *testing.T) {
	dir, o := t.TempDir(), Options{cacheBytes: 16 << 10}
	j := open(t, dir, o)
	j.topic("orders").SetOpen(true)
	subscribe(t, j.topic("orders"), "slow")
	all := batch(slices.Repeat([]string{strings.Repeat("x", 4<<10)}, 100)...)
	for i := range all {
		all[i].Timestamp = int64(i + 1)
	}
	must(t, j.topic("orders").Publish(all))
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	c := subscribe(t, open(t, dir, o).topic("orders"), "slow").cursor
	for published := range int64(100) {
		testkit.Wait(t, fmt.Sprint("the time ", published+1), func() bool { return c.OldestTime() == published+1 })
		if _, err := c.Take(1); err != nil {
			t.Fatal(err)
		}
	}
	if got := c.OldestTime(); got != 0 {
		t.Errorf("got time %d without a waiting message", got)
	}
}
