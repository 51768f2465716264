package queue

import (
	"strconv"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// longChannel returns a channel with n messages in memory, whose bodies are their numbers.
func longChannel(t *testing.T, n int) (*Topic, *Channel) {
	o := testOptions(t)
	o.MemQueueSize = int64(10 * n)
	topic := topicOf(t, loadBroker(t, o), "t")
	c := channelOf(t, topic, "c")
	for i := range n {
		publish(t, topic, strconv.Itoa(i))
	}
	return topic, c
}

func anyID(message.ID) bool { return true }

// The test would block if the channel were locked while a message is matched.
func TestBrowsingMissesNoMessageThatIsDeliveredMeanwhile(t *testing.T) {
	const n = 8 * browseSteps
	topic, c := longChannel(t, n)
	s, _ := subscribe(t, c, n, Terms{})
	seen, calls := map[string]bool{}, 0
	c.contents.browse(anyID, func(m *message.Message, _ api.Location) {
		seen[m.Body] = true
		if calls++; calls%browseSteps != 0 {
			return
		}
		publish(t, topic, "new")
		if calls <= 2*browseSteps { // the consumer overtakes the search
			ids := message.IDs(s.Take(make([]message.Message, 0, 3*browseSteps)))
			s.Requeue(ids[:10], make([]time.Duration, 10), noFailure(t))
			s.Requeue(ids[len(ids)-1:], []time.Duration{time.Hour}, noFailure(t))
		}
	})
	for i := range n {
		if !seen[strconv.Itoa(i)] {
			t.Fatalf("message %d was not seen", i)
		}
	}
}

func TestBrowsingEndsWhenTheChannelIsEmptiedOrKeepsGrowing(t *testing.T) {
	topic, c := longChannel(t, 4*browseSteps)
	other := channelOf(t, topicOf(t, loadBroker(t, testOptions(t)), "other"), "c")
	calls := 0
	c.contents.browse(anyID, func(m *message.Message, _ api.Location) {
		if m.Body == "" || m.Body == "foreign" {
			t.Fatalf("got %+v from a chunk that has left the queue", m)
		}
		if calls++; calls == browseSteps {
			if err := c.Empty(); err != nil {
				t.Fatal(err)
			}
			for range 4 * browseSteps { // which use the chunks again
				_ = other.Accept([]message.Message{{ID: 1, Body: "foreign"}})
			}
		}
		publish(t, topic, "new", "new")
	})
}

func TestBrowsingCopiesOnlyWantedMessages(t *testing.T) {
	_, c := longChannel(t, 3)
	s, _ := subscribe(t, c, 2, Terms{})
	ids := message.IDs(s.Take(make([]message.Message, 0, 2)))
	s.Requeue(ids[:1], []time.Duration{time.Hour}, noFailure(t))
	offered := 0
	c.contents.browse(func(message.ID) bool { offered++; return false }, func(_ *message.Message, where api.Location) {
		t.Errorf("got an unwanted message that is %s", where.State)
	})
	if offered != 3 {
		t.Errorf("%d of 3 messages were offered", offered)
	}
}
