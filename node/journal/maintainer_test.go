package journal

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// large returns 100 bodies of 1 kB.
func large(i int) (bodies []string) {
	for n := range 100 {
		bodies = append(bodies, fmt.Sprintf("<%03d.%02d>%s", i, n, strings.Repeat("x", 992)))
	}
	return bodies
}

// fill publishes some hundreds of kilobytes, with time for the maintainer in between.
func fill(t *testing.T, topic *Topic, from, to int) (all []string) {
	t.Helper()
	for i := from; i < to; i++ {
		publish(t, topic, large(i)...)
		all = append(all, large(i)...)
		time.Sleep(100 * time.Millisecond)
	}
	return all
}

// finishAllBut finishes the next messages of a cursor except for one in every so many, and returns those.
func finishAllBut(t *testing.T, c *Cursor, every int) (left []string) {
	t.Helper()
	for n := 0; c.Depth() > 0; time.Sleep(100 * time.Millisecond) {
		taken, err := c.Take(100)
		must(t, err)
		for _, m := range taken {
			if n++; n%every == 0 {
				left = append(left, m.Body)
			} else {
				c.Finish(m.ID)
			}
		}
	}
	return left
}

func TestBacklogIsWrittenOnceAndGivesItsSpaceBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bytes = 100 * 100_000
		disk := newDisk(1)
		topic, c := orders(t, openOn(t, disk, Options{fileBytes: 1 << 20}))
		fill(t, topic, 0, 100)
		time.Sleep(time.Minute)
		if written := disk.Written.Load(); written > bytes*1.05 {
			t.Errorf("wrote %d bytes for %d of bodies", written, bytes)
		}
		finishAllBut(t, c.cursor, bytes)
		if written := disk.Written.Load(); written > bytes*1.25 {
			t.Errorf("wrote %d bytes for %d of bodies until they were finished", written, bytes)
		}
		if time.Sleep(time.Minute); disk.Size() > 200_000 {
			t.Errorf("an empty journal has %d bytes of files", disk.Size())
		}
	})
}

func TestQuietJournalIsAboutAsLargeAsItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, o := newDisk(1), Options{fileBytes: 1 << 20}
		j := openOn(t, disk, o)
		topic, c := orders(t, j)
		fill(t, topic, 0, 50)
		left := finishAllBut(t, c.cursor, 37)
		time.Sleep(time.Minute)
		if size, runs := disk.Size(), len(topic.runTable.all()); size > 200_000+len(left)*1100 || runs > 5 {
			t.Errorf("got %d bytes of files and %d runs for %d messages of 1 kB", size, runs, len(left))
		}
		if history := readHistory(t, topic); !slices.Equal(history, left) {
			t.Errorf("the history has %d messages, want the %d unfinished ones", len(history), len(left))
		}
		must(t, j.Close())
		_, again := orders(t, openOn(t, disk, o))
		if depth := again.cursor.Depth(); depth != int64(len(left)) || !slices.Equal(again.take(t, len(left)), left) {
			t.Errorf("got %d messages after a restart, want exactly the %d unfinished ones", depth, len(left))
		}
	})
}

// publishUneven publishes 2 MB in batches of two small messages and a large one, and finishes the large ones.
func publishUneven(t *testing.T, topic *Topic, c *Cursor, size int) {
	t.Helper()
	for range 2_000_000 / size {
		publish(t, topic, "job", "job", strings.Repeat("x", size))
		taken, err := c.Take(3)
		must(t, err)
		c.Finish(taken[2].ID)
	}
}

func TestSmallMessagesDoNotHoldTheSpaceOfLargeOnes(t *testing.T) {
	for _, size := range []int{4000, 100_000} {
		inBubble(t, fmt.Sprint(size), func(t *testing.T) {
			disk := newDisk(1)
			topic, c := orders(t, openOn(t, disk, Options{fileBytes: 256 << 10}))
			publishUneven(t, topic, c.cursor, size)
			time.Sleep(time.Minute)
			if left := len(readHistory(t, topic)); disk.Size() > 200_000 || left != 4_000_000/size {
				t.Errorf("got %d bytes of files for %d small messages", disk.Size(), left)
			}
		})
	}
}

func TestSlowTopicDoesNotHoldTheSpaceOfABusyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		j := openOn(t, disk, Options{})
		busy, c := orders(t, j)
		most := 0
		for i := range 100 {
			publish(t, j.topic("slow"), numbered(i, i+1)...)
			fill(t, busy, i, i+1)
			finishAllBut(t, c.cursor, 1000)
			most = max(most, disk.Size())
		}
		if history := readHistory(t, j.topic("slow")); most > 4<<20 || !slices.Equal(history, numbered(0, 100)) {
			t.Errorf("10 MB have passed, with up to %d bytes of files; the slow topic has %q", most, history)
		}
	})
}

func TestSmallRunsAreJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := openOn(t, newDisk(1), Options{})
		for i := range 3000 {
			publish(t, j.topic(fmt.Sprint(i%3)), numbered(i/3, i/3+1)...)
			time.Sleep(10 * time.Millisecond)
		}
		for _, name := range j.names() {
			topic := j.topic(name)
			if runs := len(topic.runTable.all()); runs > 100 || !slices.Equal(readHistory(t, topic), numbered(0, 1000)) {
				t.Errorf("topic %s has %d runs, and %d of 1000 messages", name, runs, len(readHistory(t, topic)))
			}
		}
	})
}

func TestManyStartsDoNotFillTheListOfSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newDisk(1)
		for i := range 3 * manySegments {
			j := openOn(t, disk, Options{})
			publish(t, j.topic("orders"), numbered(i, i+1)...)
			if time.Sleep(3 * time.Second); j.replica.files.Segments() > manySegments+1 || j.topic("orders").Waiting() != int64(i+1) {
				t.Fatalf("start %d: %d segments and %d messages", i, j.replica.files.Segments(), j.topic("orders").Waiting())
			}
			must(t, j.Close())
		}
	})
}

// A round visits all topics, so rounds without a change would make idle topics cost CPU.
func TestMaintainerSleepsUntilItsNextCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var looks atomic.Int32
		topic, _ := orders(t, openOn(t, newDisk(1), Options{Shortage: func() int64 {
			looks.Add(1)
			return 0
		}}))
		publish(t, topic, "x")
		time.Sleep(time.Second)
		before := looks.Load()
		time.Sleep(tidyDelay / 2)
		resting := looks.Load()
		time.Sleep(tidyDelay)
		if resting > before || looks.Load() == resting {
			t.Errorf("it has looked at the disk %d times before the check and %d times at it; want only the latter", resting-before, looks.Load()-resting)
		}
	})
}
