package journal

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

// takeFor returns the bodies that a new cursor of the channel gets within some time.
func takeFor(t *testing.T, j *Journal, d time.Duration) []string {
	_, c := orders(t, j)
	c.cursor.Want(1000)
	time.Sleep(d)
	return c.take(t, c.count())
}

func TestUnreadableSectorCostsItsMessagesOnlyIfItStaysSo(t *testing.T) {
	for name, c := range map[string]struct {
		hit       int // a message in the sector
		restart   bool
		wholeFile bool
		lasts     time.Duration // 0 is forever
	}{
		"while it runs":           {hit: 20},
		"at a start":              {hit: 20, restart: true},
		"first, at a start":       {hit: 0, restart: true},
		"last, while it runs":     {hit: 39},
		"last, at a start":        {hit: 39, restart: true},
		"briefly":                 {hit: 20, lasts: files.SectorPatience - time.Second},
		"briefly, at a start":     {hit: 20, restart: true, lasts: files.SectorPatience - time.Second},
		"the whole file for long": {wholeFile: true, lasts: 4 * files.SectorPatience},
	} {
		inBubble(t, name, func(t *testing.T) {
			under := newDisk(1)
			disk := &simdisk.BadDisk{System: under}
			o := Options{Disk: disk, fileBytes: fileBytes}
			j := open(t, "journal", o)
			topic, _ := orders(t, j)
			for i := range 40 {
				publish(t, topic, fmt.Sprint(strings.Repeat("x", 1000), i, "."))
			}
			time.Sleep(3 * cacheTime)
			for path, content := range under.Contents() {
				at := bytes.Index(content, fmt.Append(nil, "xxx", c.hit, "."))
				if at >= 0 {
					disk.Spoil(path, at)
				}
				for ; c.wholeFile && at >= 0 && at < len(content); at += files.SectorSize {
					disk.Spoil(path, at)
				}
			}
			least, most := 35, 39
			if c.lasts > 0 {
				least, most = 40, 40
				time.AfterFunc(c.lasts, disk.Heal)
			}
			if c.restart {
				must(t, j.Close())
				j = open(t, "journal", o)
			}
			got := takeFor(t, j, time.Minute)
			if len(got) < least || len(got) > most || (j.Stats().Damaged == 0) != (c.lasts > 0) {
				t.Errorf("got %d messages and %d damaged parts, want %d to %d messages", len(got), j.Stats().Damaged, least, most)
			}
			publish(t, j.topic("orders"), "new")
			must(t, j.Close())
			if again := takeFor(t, open(t, "journal", o), time.Minute); !slices.Equal(again, append(got, "new")) {
				t.Errorf("got %d messages after another publish and start, want %d", len(again), len(got)+1)
			}
		})
	}
}

func TestBadSectorInASnapshotOrTheStateLosesNothing(t *testing.T) {
	for _, file := range []string{"state.bin", "meta.json", "../../log/state"} {
		inBubble(t, filepath.Base(file), func(t *testing.T) {
			under, newest, _ := withTwoSnapshots(t)
			disk := &simdisk.BadDisk{System: under}
			disk.Spoil(filepath.Join(newest, file), 0)
			j := open(t, "journal", Options{Disk: disk})
			if got := takeFor(t, j, time.Second); !slices.Equal(got, numbered(0, 300)) || j.Stats().Damaged != 1 {
				t.Errorf("got %d messages and %d damaged parts, want 300 and 1", len(got), j.Stats().Damaged)
			}
		})
	}
}

func TestIdleJournalDoesNotRewriteALargeSnapshotForOnePublish(t *testing.T) {
	inBubble(t, "many topics", func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{})
		for i := range 100 {
			publish(t, j.topic(fmt.Sprintf("%060d", i)), "x")
		}
		j.replica.maintainer.saveIdle()
		publish(t, j.topic("orders"), "x")
		j.replica.maintainer.saveIdle()
		if n := len(j.replica.files.Snapshots()); n != 1 {
			t.Errorf("got %d snapshots, want 1", n)
		}
	})
}
