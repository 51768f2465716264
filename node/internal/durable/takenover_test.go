package durable

import (
	"testing"
	"testing/synctest"
)

func TestDropOldestSparesWhatWasInAJournalAtItsTakeover(t *testing.T) {
	for name, paused := range map[string]bool{"in a channel": false, "in a paused topic": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				limits, group := limitsOf(t, "replicas=3 max-depth=2 when-full=drop-oldest"), &fakeGroup{}
				owner, guest := durableBroker(t, t.TempDir(), limits), durableBroker(t, t.TempDir(), limits)
				first, second := group.follow(t, owner), group.follow(t, guest)
				first.lead(t, owner, true)
				tp, _ := durableChannel(t, owner, "orders", "billing")
				tp.Pause(paused)
				putBodies(t, tp, "found 1", "found 2")
				owner.js.RemoveJournal("group")

				tp, c := durableChannel(t, guest, "orders", "billing")
				tp.Pause(paused)
				second.lead(t, guest, false)
				guest.js.PublishTo(map[int]string{3: "group"})
				putBodies(t, tp, "added 1", "added 2", "added 3")
				putBodies(t, tp, "added 4")
				tp.Pause(false)
				synctest.Wait() // for the trim that follows, which returns loaded messages and so would leave the first Take empty
				wantNow(t, subscribe(t, c, 10), "found 1", "found 2", "added 3", "added 4")
				must(t, first.replica.Close())
				must(t, second.replica.Close())
			})
		})
	}
}
