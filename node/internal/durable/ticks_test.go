package durable

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A tick without its note would be published again, and a note without its tick would lose it.
func TestTickAndItsNoteAreStoredTogether(t *testing.T) {
	for changes, crashed := 0, true; crashed && !t.Failed(); changes++ {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			disk := simdisk.New(rand.New(rand.NewPCG(1, 1)))
			start := func() (*testBroker, *queue.Topic, Part) {
				b := durableBroker(t, dir, synced, func(o *queue.Options) { o.Disk = disk })
				tp := topicOf(t, b, "reports")
				home, err := b.js.Part(fsyncJournal, "reports")
				must(t, err)
				return b, tp, home
			}
			b, tp, home := start()
			home.SetTickNote("before")
			must(t, home.Sync())
			synctest.Wait()

			disk.CutPower(changes)
			err := home.PutTicks(tp, []string{"tick"}, "before", "after")
			_ = home.Sync()
			crashed = disk.Off()
			disk = disk.Restart(true)
			_ = b.Close()

			b, tp, home = start()
			ticks, note := b.topicStats(tp).Depth, home.TickNote()
			both := ticks == 1 && note == "after"
			neither := ticks == 0 && note == "before"
			if !both && (err == nil || !neither) {
				t.Errorf("a crash after %d changes of the disk has left %d ticks and the note %q; PutTicks has returned %v", changes, ticks, note, err)
			}
			if !crashed && err != nil {
				t.Errorf("PutTicks has failed without a crash: %v", err)
			}
		})
	}
}

func TestTickIsNoDuplicateAndNeedsTheLatestNote(t *testing.T) {
	withKeys(t, "dedupe=body", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		sink, _ := Of(tp).Sink()
		home, err := b.js.Part(sink, tp.Name())
		must(t, err)
		must(t, home.PutTicks(tp, []string{"tick"}, "", "first"))
		if err := home.PutTicks(tp, []string{"stale"}, "", "second"); err != queue.ErrAway {
			t.Errorf("a tick with an outdated note got %v, want %v", err, queue.ErrAway)
		}
		must(t, home.PutTicks(tp, []string{"tick"}, "first", "second"))
		wantNow(t, subscribe(t, c, 10), "tick", "tick")
	})
}

func TestTicksObeyReplace(t *testing.T) {
	withKeys(t, replaceByLetter+"dedupe=body", func(t *testing.T, b *testBroker, tp *queue.Topic, c *queue.Channel) {
		sink, _ := Of(tp).Sink()
		home, err := b.js.Part(sink, tp.Name())
		must(t, err)
		must(t, home.PutTicks(tp, []string{"a1", "b1", "a2", "c1"}, "", "first"))
		if err := home.PutTicks(tp, []string{"a3"}, "", "stale"); !errors.Is(err, queue.ErrAway) {
			t.Errorf("a tick with an outdated note got %v, want %v", err, queue.ErrAway)
		}
		must(t, home.PutTicks(tp, []string{"b1"}, "first", "second"))
		wantCancel(t, tp, "c", message.Cancelled)
		wantNow(t, subscribe(t, c, 10), "a2", "b1")
		if s := b.topicStats(tp); s.ReplacedCount != 2 {
			t.Errorf("the topic counts %d replaced messages, want 2", s.ReplacedCount)
		}
	})
}
