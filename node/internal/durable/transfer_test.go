package durable

import (
	"os"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestCrashInATransferRepeatsOnlyOneBatch(t *testing.T) {
	const count = 3 * queue.MoveMessages
	onDisk := func(o *queue.Options) { o.MemQueueSize = 0 }
	for name, limits := range map[string]policy.Limits{"disk queue": {}, "journal": synced} {
		synctest.Test(t, func(t *testing.T) { // so that no timer writes for it
			b := durableBroker(t, t.TempDir(), limits, onDisk)
			tp, c := durableChannel(t, b, "orders", "billing")
			putBodies(t, tp, numbers(0, count)...)
			b.Suspend(true)
			left := int64(count)
			crash := func() {
				synctest.Wait()
				copied := t.TempDir()
				must(t, os.CopyFS(copied, os.DirFS(b.js.dir)))
				_, after := durableChannel(t, durableBroker(t, copied, limits, onDisk), "orders", "billing")
				if after.Depth() != left {
					t.Errorf("%s: a crash leaves %d messages, want %d", name, after.Depth(), left)
				}
				if s := b.stats(c); s.Finished() != 0 {
					t.Errorf("%s: %d moved messages count as finished", name, s.Finished())
				}
			}
			_, err := c.Transfer(func(batch []message.Message) error {
				crash()
				left -= int64(len(batch))
				return nil
			}, false)
			must(t, err)
			crash()
		})
	}
}

func TestCrashAfterADropOrAMoveBringsNothingBack(t *testing.T) {
	onDisk := func(o *queue.Options) { o.MemQueueSize = 0 }
	for name, limits := range map[string]policy.Limits{"disk queue": {}, "journal": synced} {
		t.Run(name, func(t *testing.T) {
			for _, w := range []queue.Withdrawal{{}, {To: "other"}} {
				synctest.Test(t, func(t *testing.T) { // so that no timer writes for it
					b := durableBroker(t, t.TempDir(), limits, onDisk)
					tp, c := durableChannel(t, b, "orders", "billing")
					putBodies(t, tp, numbers(0, 10)...)
					synctest.Wait()
					if n, err := b.Withdraw(tp, c, w); n != 10 || err != nil {
						t.Fatalf("took %d messages: %v", n, err)
					}
					synctest.Wait()
					copied := t.TempDir()
					must(t, os.CopyFS(copied, os.DirFS(b.js.dir)))
					_, after := durableChannel(t, durableBroker(t, copied, limits, onDisk), "orders", "billing")
					if after.Depth() != 0 {
						t.Errorf("a crash brings back %d messages that went to %q", after.Depth(), w.To)
					}
				})
			}
		})
	}
}

func TestMessagesOfAJournalThatIsHandedOverAreNotFinished(t *testing.T) {
	b := durableBroker(t, t.TempDir(), synced)
	tp, c := durableChannel(t, b, "orders", "billing")
	putBodies(t, tp, numbers(0, 10)...)
	s, _ := consumeBodies(t, c, 3)
	takeBodies(t, s, 2)
	store := cursorsOf(c)[0]
	for _, change := range []func(queue.JournalStore){func(s queue.JournalStore) { c.RemoveStore(s) }, c.AddStore} {
		change(store)
		if got := b.stats(c); got.Finished() != 3 {
			t.Errorf("%d messages count as finished, want 3: %+v", got.Finished(), got)
		}
	}
}
