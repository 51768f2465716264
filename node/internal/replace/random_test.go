package replace

import (
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

var seeds = flag.Int("seeds", 20, "runs of TestRandomHistories")

// TestRandomHistories compares a journal with plain sets of bodies. Consumers and pauses also act in the middle of a
// write, writes fail, and the power is cut.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &history{t: t, Rand: rand.New(rand.NewPCG(seed, 1)), numbers: message.NewIDSource(1)}
				h.disk = &hookedDisk{Disk: simdisk.New(rand.New(rand.NewPCG(seed, 2)))}
				h.channels = []*channel{{name: "a", owed: bodies{}}, {name: "b", owed: bodies{}}}
				h.start()
				defer func() { _ = h.log.Journal().Close() }()
				for range 300 {
					h.step()
					h.compare()
				}
			})
		})
	}
}

// hookedDisk calls a function once, before its next fsync.
type hookedDisk struct {
	*simdisk.Disk
	hook atomic.Pointer[func()]
}

func (d *hookedDisk) Open(path string, flags int) (files.Handle, error) {
	h, err := d.Disk.Open(path, flags)
	return hookedFile{h, d}, err
}

type hookedFile struct {
	files.Handle
	disk *hookedDisk
}

func (f hookedFile) Sync() error {
	if hook := f.disk.hook.Swap(nil); hook != nil {
		(*hook)()
	}
	return f.Handle.Sync()
}

type noLimit struct{}

func (noLimit) ChargeIDs(int64)        {}
func (noLimit) RoomForIDs(int64) error { return nil }

// bodies is a set. The first byte of a body is its id.
type bodies map[string]bool

type channel struct {
	*journal.Cursor
	name     string
	owed     bodies
	finished bodies // a power cut may bring these back
	held     []message.Message
}

type history struct {
	*rand.Rand
	t        *testing.T
	disk     *hookedDisk
	log      *journal.Topic
	index    *Index
	channels []*channel
	numbers  *message.IDSource
	sent     int
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *history) start() {
	j, err := journal.Open(journal.Options{Dir: "journal", Disk: h.disk, Log: slog.New(slog.DiscardHandler)})
	h.must(err)
	h.log = j.Topic(journal.Name{Topic: "jobs"})
	for _, c := range h.channels {
		c.Cursor, _ = h.log.OpenCursor(c.name, 0, nil)
		c.held = nil
		for _, body := range h.unfinished(c) {
			if c.finished[body] {
				c.owed[body] = true
			}
		}
		c.finished = bodies{}
	}
	h.must(h.log.Flush())
	firstByte, err := field.Parse("bytes:0-1")
	h.must(err)
	h.index = New(firstByte, h.log, noLimit{})
}

func (h *history) step() {
	switch n := h.IntN(30); {
	case n < 2:
		h.disk = &hookedDisk{Disk: h.disk.Restart(false)}
		_ = h.log.Journal().Close()
		h.start()
	case n < 5:
		time.Sleep(time.Duration(h.IntN(2000)) * time.Millisecond)
	case n < 6:
		h.failWrite()
	case n < 8: // as a dead letter that is sent back
		batch := h.batch()
		h.must(h.log.Publish(batch))
		for _, m := range batch {
			h.owe(m.Body)
		}
	case n < 11:
		id := h.id()
		h.disturbNextWrite()
		_, err := h.index.Cancel(id)
		h.must(err)
		h.revoke(id)
	case n < 21:
		batch := h.batch()
		h.disturbNextWrite()
		_, _, err := h.index.Publish(batch, h.index.sink.Replace, 0)
		h.must(err)
		for _, m := range batch {
			h.revoke(m.Body[:1])
			h.owe(m.Body)
		}
	default:
		h.consumeOrPause()
	}
	synctest.Wait()
}

func (h *history) disturbNextWrite() {
	h.disk.hook.Store(new(func() {
		for range h.IntN(4) {
			h.consumeOrPause()
		}
		for id, body := range h.latest() { // a find for another id may wait for this write
			h.wantFound(id, body)
		}
	}))
}

func (h *history) failWrite() {
	h.must(h.index.catchUp())
	h.disk.Failures.Store(1000)
	if _, _, err := h.index.Publish(h.batch(), h.index.sink.Replace, 0); err == nil {
		h.t.Fatal("a publish has succeeded on a failing disk")
	}
	h.disk.Failures.Store(0)
	time.Sleep(2 * time.Second)
	h.must(h.log.Flush())
}

func (h *history) id() string { return string(rune('a' + h.IntN(12))) }

func (h *history) batch() []message.Message {
	batch, now := make([]message.Message, 1+h.IntN(5)), time.Now().UnixNano()
	for i := range batch {
		h.sent++
		batch[i] = message.Message{Body: fmt.Sprint(h.id(), h.sent), Timestamp: now, Due: h.due()}
	}
	h.numbers.Number(batch, now)
	return batch
}

func (h *history) due() int64 {
	return []int64{0, time.Now().Add(time.Second).UnixNano(), time.Now().Add(time.Hour).UnixNano()}[h.IntN(3)]
}

func (h *history) owe(body string) {
	for _, c := range h.channels {
		c.owed[body] = true
	}
}

func (h *history) revoke(id string) {
	hasID := func(body string, _ bool) bool { return body[:1] == id }
	for _, c := range h.channels {
		maps.DeleteFunc(c.owed, hasID)
		maps.DeleteFunc(c.finished, hasID)
	}
}

func (h *history) consumeOrPause() {
	c, n := h.channels[h.IntN(2)], h.IntN(10)
	switch {
	case n < 2:
		h.log.SetOpen(h.IntN(3) > 0)
	case n < 3: // proposes the cursor's changes at once
		if _, _, err := c.Pick(nil)(100, 1000); err != nil {
			h.t.Error(err)
		}
	case n < 5 || len(c.held) == 0:
		taken, err := c.Take(1 + h.IntN(4))
		if err != nil {
			h.t.Error(err)
		}
		c.held = append(c.held, taken...)
	default:
		h.answer(c)
	}
}

func (h *history) answer(c *channel) {
	first := c.held[:1]
	first[0].Attempts, first[0].Due = first[0].Attempts+1, h.due()
	switch h.IntN(4) {
	case 0:
		c.Update(first)
		return
	case 1:
		c.Return(first)
	case 2:
		c.Requeue(first)
	default:
		c.Finish(first[0].ID)
		c.finished[first[0].Body] = c.owed[first[0].Body]
		delete(c.owed, first[0].Body)
	}
	c.held = c.held[1:]
}

// unfinished returns the bodies that a channel may still deliver, sorted.
func (h *history) unfinished(c *channel) (all []string) {
	for _, m := range c.held {
		if c.Revoked(m.ID) == message.NotRevoked {
			all = append(all, m.Body)
		}
	}
	for _, next := range []func() ([]message.Message, error){c.Scan(), h.log.Scan()} {
		batch, err := next() // there are few enough for one batch
		h.must(err)
		for _, m := range batch {
			all = append(all, m.Body)
		}
	}
	slices.Sort(all)
	return all
}

func (h *history) compare() {
	for _, c := range h.channels {
		if got, want := h.unfinished(c), slices.Sorted(maps.Keys(c.owed)); !slices.Equal(got, want) {
			h.t.Fatalf("channel %s has %q, want %q", c.name, got, want)
		}
	}
	id := h.id()
	h.wantFound(id, h.latest()[id])
}
