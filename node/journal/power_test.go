package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// TestPowerCuts cuts the power at any operation of a journal, also while it opens, saves snapshots, copies messages forward and removes
// files, and lets the disk fail or be full in between. Every acknowledged message that was not finished must be there, and no other damage.
func TestPowerCuts(t *testing.T) {
	forSeeds(t, 8, func(t *testing.T, seed uint64) { must(t, cutPower(seed, simdisk.Flaws{})) })
}

// TestPowerCutsFindMissingSafeguards is the control of TestPowerCuts.
func TestPowerCutsFindMissingSafeguards(t *testing.T) {
	for _, flaws := range []simdisk.Flaws{{NoSync: true}, {NoDirSync: true}} {
		var err error
		for seed := uint64(0); seed < 100 && err == nil; seed++ {
			synctest.Test(t, func(*testing.T) { err = cutPower(seed, flaws) })
		}
		if err == nil {
			t.Errorf("no run noticed %+v", flaws)
		}
	}
}

// ledger knows the bodies that a journal must have, and those that it must not.
type ledger struct {
	rnd        *rand.Rand
	owed, done map[string]bool
	sent       int
}

func cutPower(seed uint64, flaws simdisk.Flaws) error {
	l := &ledger{rnd: rand.New(rand.NewPCG(seed, 3)), owed: map[string]bool{}, done: map[string]bool{}}
	disk := newDisk(seed)
	disk.Flaws = flaws
	for start := range 10 {
		if l.rnd.IntN(4) == 0 {
			disk.CutPower(l.rnd.IntN(10))
		}
		j, err := Open(Options{Dir: "journal", Log: slog.New(slog.DiscardHandler), Disk: disk, fileBytes: 16 << 10, cacheBytes: 4 << 10})
		if err == nil {
			if err = l.check(j); err == nil {
				disk.CutPower(l.rnd.IntN(300))
				l.use(j, disk)
			}
			_ = j.Close()
		}
		if err != nil && !errors.Is(err, simdisk.ErrPowerOff) {
			return fmt.Errorf("start %d: %w", start, err)
		}
		disk = disk.Restart(l.rnd.IntN(3) == 0)
	}
	return nil
}

func (l *ledger) check(j *Journal) error {
	found := map[string]bool{}
	for _, name := range j.names() {
		if err := j.topic(name).Read(func(m Stored) error { found[m.Body] = true; return nil }); err != nil {
			return err
		}
	}
	for body := range found {
		if l.done[body] {
			return fmt.Errorf("message %.8s is back", body)
		}
	}
	for body := range l.owed {
		if !found[body] {
			return fmt.Errorf("message %.8s is lost", body)
		}
	}
	if j.Verify(); j.Stats().Damaged > 0 {
		return errors.New("a crash has left damage")
	}
	return nil
}

// use publishes and finishes until the power is off. A few messages stay unfinished, so that they are copied forward.
func (l *ledger) use(j *Journal, disk *simdisk.Disk) {
	for !disk.Off() {
		topic := j.topic(fmt.Sprint("topic", l.rnd.IntN(3)))
		c, _ := topic.OpenCursor("c", 0, nil)
		topic.SetOpen(true)
		switch n := l.rnd.IntN(40); {
		case n == 0:
			disk.Failures.Store(int64(1 + l.rnd.IntN(3)))
		case n == 1:
			disk.Unsynced.Store(1)
		case n == 2:
			disk.Full.Store(true)
			time.Sleep(6 * time.Second)
			disk.Full.Store(false)
		case n < 8:
			time.Sleep(time.Duration(l.rnd.IntN(8000)) * time.Millisecond)
		case n < 20:
			taken, _ := c.Take(l.rnd.IntN(60))
			l.finish(c, taken)
		default:
			var bodies []string
			for range 1 + l.rnd.IntN(12) {
				l.sent++
				bodies = append(bodies, fmt.Sprintf("%08d%s", l.sent, strings.Repeat("x", l.rnd.IntN(600))))
			}
			if topic.Publish(batch(bodies...)) == nil {
				for _, body := range bodies {
					l.owed[body] = true
				}
			}
		}
	}
}

func (l *ledger) finish(c *Cursor, taken []message.Message) {
	var finished []string
	for _, m := range taken {
		if l.rnd.IntN(8) > 0 {
			c.Finish(m.ID)
			delete(l.owed, m.Body)
			finished = append(finished, m.Body)
		}
	}
	if c.Flush() == nil {
		for _, body := range finished {
			l.done[body] = true
		}
	}
}
