package queue

import (
	"errors"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestAChannelThatCannotBeCreatedAtFirstMissesNoMessage(t *testing.T) {
	for _, when := range []string{"with the topic", "later", "at a start too"} {
		t.Run(when, func(t *testing.T) {
			both, broken := []string{"a", "b"}, errors.New("the disk fails")
			one := func() []message.Message { return []message.Message{{Body: "x"}} }
			var b *Broker
			o := testOptions(t)
			o.Creating = func(_, channel string) error {
				if channel == "b" {
					return broken
				}
				return nil
			}
			o.Channels = func(name string) []string {
				if err := b.FindTopic(name).Put(one()); err != nil { // as a second publisher may
					t.Error(err)
				}
				if when == "later" {
					return nil
				}
				return both
			}
			b = loadBroker(t, o)
			topic := topicOf(t, b, "t")
			switch when {
			case "later":
				topic.AddChannels(both)
			case "at a start too":
				topic = topicOf(t, reload(t, b), "t")
			}
			for _, err := range []error{topic.Put(one()), topic.Accept(one())} {
				if !errors.Is(err, broken) || !slices.Equal(topic.Owed(), []string{"b"}) {
					t.Fatalf("the topic owes %q and answers %v", topic.Owed(), err)
				}
			}
			broken = nil
			if err := errors.Join(topic.AddChannels(topic.Owed()), topic.Put(one())); err != nil {
				t.Fatal(err)
			}
			for _, name := range both {
				testkit.Wait(t, "two messages in "+name, func() bool { return topic.FindChannel(name).Depth() == 2 })
			}
		})
	}
}
