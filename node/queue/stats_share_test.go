package queue

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestShareShowsMessagesThatLeaveForAnotherStore(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	topic := topicOf(t, b, "t")
	c := channelOf(t, topic, "c")
	last := topic.Share("c").Mark
	wantNewMark := func(after string, want bool) {
		t.Helper()
		s := topic.Share("c")
		if (s.Mark != last) != want || s.Unsettled != "" {
			t.Errorf("after %s the share is %+v, and the mark was %s", after, s, last)
		}
		last = s.Mark
	}
	transfer := func() {
		t.Helper()
		if _, err := c.Transfer(func([]message.Message) error {
			if s := topic.Share("c"); s.Unsettled == "" || s.Mark == last || !s.Suspended {
				t.Errorf("during a transfer the share is %+v", s)
			}
			return nil
		}, true); err != nil {
			t.Fatal(err)
		}
	}

	publish(t, topic, "dropped")
	if _, err := b.Withdraw(topic, c, Withdrawal{}); err != nil {
		t.Fatal(err)
	}
	wantNewMark("a drop", false)
	publish(t, topic, "moved")
	b.Suspend(true)
	transfer()
	wantNewMark("a transfer", true)
	transfer()
	wantNewMark("a transfer of nothing", false)
	c.RemoveStore(haltedStore{})
	wantNewMark("the loss of a store", true)
	topic.route.Load().streams = []Stream{nil}
	topic.RemoveStream(nil)
	wantNewMark("the loss of a stream", true)
}

type haltedStore struct{ Store }

func (haltedStore) Halt()              {}
func (haltedStore) Standing() Standing { return Standing{} }

func TestShareIsUnsettledUntilTheChannelHasAllMessagesInTheirStates(t *testing.T) {
	topic := topicOf(t, loadBroker(t, testOptions(t)), "t")
	c := channelOf(t, topic, "c")
	for name, set := range map[string]func(on bool){
		"copies":   topic.queue.reading.Store,
		"joins":    func(on bool) { topic.updateRoute(func(r *route) { r.pausedBy.set(joining, on) }) },
		"recovers": func(on bool) { c.mu.Lock(); c.contents.stores[0].recovering = on; c.mu.Unlock() },
	} {
		for _, on := range []bool{true, false} {
			set(on)
			if s := topic.Share("c"); (s.Unsettled != "") != on {
				t.Errorf("with %q set to %t, the share is %+v", name, on, s)
			}
		}
	}
}
