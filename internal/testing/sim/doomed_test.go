package sim

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// The model doubts a change that a node has not answered in time, so these tests count the messages themselves.

// stalledDelete keeps node 1 from applying changes for some seconds, after withScratch.
const (
	withScratch   = "mesh nodes=2\npolicy topic=scratch durability=fsync\npublish node=1 topic=scratch\n"
	stalledDelete = "throttle node=1 sync=10s\ndelete node=2 topic=scratch\n"

	twoChannels  = "create channel=billing port=lookupd\ncreate channel=audit port=lookupd\n"
	renewBilling = "delete node=2 channel=billing port=lookupd\ncreate node=2 channel=billing port=lookupd\n"
)

// wantOneMessage checks that node 1 has a single message in a channel, or in a topic without any.
func (w *world) wantOneMessage(t *testing.T, topic, channel string) {
	t.Helper()
	var stats api.Stats
	var depth int64
	a := w.call(1, nsqdPort, "GET /stats", "", "topic", topic, "channel", channel, "format", "json")
	a.into(&stats)
	for _, topic := range stats.Topics {
		depth += topic.Depth
		for _, c := range topic.Channels {
			depth += c.Depth
		}
	}
	if depth != 1 {
		t.Errorf("want one message in %s", a.text)
	}
}

func TestPublishAfterADeleteStaysAlthoughItsNodeStalls(t *testing.T) {
	byHand(t, withScratch+twoChannels+"publish node=1\nwait", func(w *world, take func(string)) {
		take(stalledDelete + renewBilling + "publish node=1\nheal\nwait for=30s")
		w.wantOneMessage(t, "orders", "billing")
	})
}

func TestDeadLetterAfterADeleteStaysAlthoughItsNodeStalls(t *testing.T) {
	const before = `policy max-attempts=1 dead-letter-topic=dead
		create channel=billing
		publish node=1 topic=dead
		consume node=1 channel=billing answer=requeue
		wait`
	byHand(t, withScratch+before, func(w *world, take func(string)) {
		take(stalledDelete + "delete node=2 topic=dead\npublish node=1\nwait for=2s\nheal\nwait for=30s")
		w.wantOneMessage(t, "dead", "")
	})
}

func TestTickAfterADeleteStaysAlthoughItsHomeStalls(t *testing.T) {
	const hourly = "policy schedule=@hourly home=node1 durability=disk\n"
	byHand(t, withScratch+hourly+twoChannels+"wait", func(w *world, take func(string)) {
		time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(time.Hour - 6*time.Second)))
		take(stalledDelete + renewBilling + "wait for=5s\nheal\nwait for=30s")
		w.wantOneMessage(t, "orders", "billing")
	})
}
