package journal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

// scale is by how much a scaledDisk makes a journal's files smaller, and these tests their messages.
const scale = 32

// scaledDisk is a smallDisk on which a journal has files of 128 kB to 2 MB. Each snapshot takes a while there.
type scaledDisk struct {
	*smallDisk
	snapshotTime time.Duration
}

var _ files.Simulated = scaledDisk{}

func newScaledDisk(capacity int64, snapshotTime time.Duration) scaledDisk {
	d := scaledDisk{&smallDisk{Disk: newDisk(1), soleUser: soleUser{&Options{}}}, snapshotTime}
	d.capacity.Store(capacity / scale)
	return d
}

func (d scaledDisk) Scale(n int) int            { return n / scale }
func (d scaledDisk) Space() (free, total int64) { return d.Free(), d.capacity.Load() }
func (d scaledDisk) HasRoom() bool              { return d.Free() > 4<<20/scale }

func (d scaledDisk) Admit(_ string, bytes int64) error {
	if d.Free()-bytes < 1<<20/scale {
		return ErrFull
	}
	return nil
}

func (d scaledDisk) Rename(from, to string) error {
	time.Sleep(d.snapshotTime)
	return d.smallDisk.Rename(from, to)
}

func (d scaledDisk) open(t *testing.T) *Journal {
	return open(t, "journal", Options{Disk: d, Space: d, fileBytes: fileBytes / scale})
}

// flow passes 256 MB through three topics in batches of some size, without any pause. One small message of each batch
// goes to a topic that nobody consumes, and pins its file. It returns the most bytes that the disk has held. All sizes
// are scaled.
func flow(t *testing.T, j *Journal, disk *simdisk.Disk, batchBytes int) (most int) {
	t.Helper()
	body, batches := strings.Repeat("x", batchBytes/scale), 256<<20/batchBytes
	for i := range batches {
		topic := j.topic(fmt.Sprint("busy", i%3))
		c, _ := topic.OpenCursor("c", 0, nil)
		topic.SetOpen(true)
		publish(t, j.topic("slow"), numbered(i, i+1)...)
		publish(t, topic, body)
		most = max(most, disk.Size())
		taken, err := c.Take(1)
		must(t, err)
		c.Finish(taken[0].ID)
	}
	if history := readHistory(t, j.topic("slow")); !slices.Equal(history, numbered(0, batches)) {
		t.Errorf("the slow topic has %d of %d messages", len(history), batches)
	}
	return most * scale
}

func TestJournalStaysSmallAtAnyRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newScaledDisk(100<<30, time.Millisecond)
		if most := flow(t, disk.open(t), disk.Disk, 1<<20); most > 48<<20 {
			t.Errorf("it has taken %d MB", most>>20)
		}
	})
}

func TestJournalFitsItsFilesToASmallDisk(t *testing.T) {
	for _, batchBytes := range []int{256 << 10, 4 << 20} {
		inBubble(t, fmt.Sprint(batchBytes), func(t *testing.T) {
			disk := newScaledDisk(18<<20, time.Millisecond)
			j := disk.open(t)
			if flow(t, j, disk.Disk, batchBytes); j.Stats().Failures > 0 {
				t.Errorf("%d writes have failed", j.Stats().Failures)
			}
		})
	}
}

func TestWriterGoesOnWhileTheMaintainerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const steps = 16
		topic, began := newScaledDisk(100<<30, time.Hour).open(t).topic("orders"), time.Now()
		for range 8 * steps {
			publish(t, topic, strings.Repeat("x", smallFileBytes/scale/8))
		}
		if waited := time.Since(began); waited > steps*roundPause {
			t.Errorf("the publishes have waited for %v", waited)
		}
	})
}

func TestFilesGrowWithABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bytes = 1 << 30 / scale
		j := newScaledDisk(100<<30, 0).open(t)
		for range 256 {
			publish(t, j.topic("orders"), strings.Repeat("x", bytes/256))
		}
		all, err := j.replica.files.Files()
		if err != nil || len(all) > 100 {
			t.Errorf("got %d files and %v", len(all), err)
		}
	})
}

func TestPublishesThatWaitForTheirWriteCountAgainstTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newScaledDisk(32<<20, 0)
		topic, large := disk.open(t).topic("orders"), batch(strings.Repeat("x", 20<<20/scale))
		first, err := topic.Start(large)
		must(t, err)
		if _, err := topic.Start(large); !errors.Is(err, ErrFull) {
			t.Errorf("the second batch got %v", err)
		}
		must(t, first.Wait())
		publish(t, topic, "small")
	})
}
