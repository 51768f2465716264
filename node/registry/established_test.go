package registry

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestChannelIsEstablishedOnceItIsOldAndWhereverItsTopicIs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, holder, other := newRelaying(1), newRelaying(2), newRelaying(3)
		want := func(channel string, established bool, when string) {
			t.Helper()
			pull(t, r, holder)
			pull(t, r, other)
			if got := r.IsEstablished("t", channel, time.Second); got != established {
				t.Errorf("%s: got %v for %s", when, got, channel)
			}
		}
		time.Sleep(time.Minute)
		want("c", false, "while it is unknown")
		holder.SetTopic("t", with("c", "e#ephemeral"))
		want("c", false, "when it has just arrived")
		time.Sleep(time.Second - 1)
		want("c", false, "just before a second")
		time.Sleep(seenStep + 1)
		want("c", true, "after a second")
		want("e#ephemeral", false, "after a second")
		holder.SetChannels("t", sharing("c").Channels, nil)
		want("c", true, "after its first consumer")

		other.SetTopic("t", with("d"))
		want("c", false, "while another node has the topic without it")
		other.SetTopic("t", with("c"))
		want("c", true, "when that node has it too")
		other.SetTopic("t", with())
		goDown(r, other)
		want("c", true, "while the node without it is down")

		goDown(r, holder) // so its registration outlives the delete below
		createChannel(r, "t", "declared")
		createChannel(r, "t", "c")
		want("declared", false, "just after a create")
		time.Sleep(2 * time.Second)
		want("declared", true, "a while after a create")
		deleteChannel(r, "t", "c")
		want("c", false, "after a delete")
		createChannel(r, "t", "c")
		want("c", false, "when it has just been created again")
	})
}
