package journal

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// workOff publishes 20 MB, and finishes all but one message in a hundred, which it returns.
func workOff(t *testing.T, topic *Topic) (left []string) {
	c := subscribe(t, topic, "billing")
	var finished []string
	for i := range 20 {
		var bodies []string
		for n := range 100 {
			bodies = append(bodies, fmt.Sprintf("%d.%d%s", i, n, strings.Repeat("x", 10_000)))
		}
		if err := topic.Publish(batch(bodies...)); err != nil {
			t.Fatal(err)
		}
		left, finished = append(left, bodies[i]), append(finished, slices.Delete(bodies, i, i+1)...)
	}
	c.take(t, 2000)
	c.finish(finished...)
	return left
}

func TestQuietJournalIsAboutAsLargeAsItsMessages(t *testing.T) {
	for name, memory := range map[string]int64{"in memory": 0, "in data files": 1 << 20} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir, o := t.TempDir(), Options{Lazy: true, memoryBytes: memory, segmentBytes: segmentSize}
				j := open(t, dir, o)
				topic := j.Topic("orders")
				topic.SetOpen(true)
				left := workOff(t, topic)
				time.Sleep(time.Minute)
				if size := DirSize(dir); size > 2<<20 {
					t.Errorf("got %d bytes of files for %d messages of 10 kB", size, len(left))
				}
				if err := j.Close(); err != nil {
					t.Fatal(err)
				}
				again := subscribe(t, open(t, dir, o).Topic("orders"), "billing")
				if depth := again.cursor.Depth(); depth != int64(len(left)) || !slices.Equal(again.take(t, len(left)), left) {
					t.Errorf("got %d messages after a restart, want exactly the %d unfinished ones", depth, len(left))
				}
			})
		})
	}
}

func TestFollowerFreesSpaceWithoutFurtherEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, Options{memoryBytes: 1 << 20})
		j, err := g.members[0].machine.Lead(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		topic, follower := j.Topic("orders"), g.members[1]
		topic.SetOpen(true)
		left := workOff(t, topic)
		if err := j.Flush(); err != nil {
			t.Fatal(err)
		}
		follower.apply(len(g.entries))
		time.Sleep(time.Minute)
		if size := DirSize(filepath.Join(follower.dir, "data")); size > 1<<20 || follower.machine.Unfinished()["orders"] != int64(len(left)) {
			t.Errorf("got %d bytes of data files and the messages %v", size, follower.machine.Unfinished())
		}
	})
}
