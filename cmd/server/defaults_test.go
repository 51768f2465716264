package server

import (
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestNodeBroadcastsOnlyOnceItKnowsItsMesh(t *testing.T) {
	t.Parallel()
	seeds := func(addresses ...string) func(*Options) { return func(o *Options) { o.GossipSeeds = addresses } }
	wantStored := func(n virtualNode, topic string, want int64) {
		n.t.Helper()
		noError(n.t, n.broker.Ensure(queue.Names{Topic: topic, Channels: []string{"listener#ephemeral"}}))
		n.mustPost("/pub?topic="+topic, "x")
		if got := n.depth(topic, ""); got != want {
			n.t.Errorf("%s has stored %d messages of %s, want %d", n.opts.NodeName, got, topic, want)
		}
	}
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		early, seed := m.start(2), m.start(3, seeds("192.0.2.3:4155", "192.0.2.9:4155"))
		lone := m.start(4, seeds("192.0.2.4:4155"))
		time.Sleep(2 * time.Minute) // all have given up waiting for their seeds
		wantStored(early, "before", 1)
		wantStored(seed, "before", 1)
		wantStored(lone, "alone", 0)

		first := m.start(1)
		time.Sleep(time.Minute)
		wantStored(early, "after", 0)
		wantStored(m.start(5), "late", 0)

		early.stop()
		first.stop()
		wantStored(m.start(2), "restarted", 0)
	})
}

func TestDefaultsAreListedBesideTheRules(t *testing.T) {
	t.Parallel()
	const listed = `{"rules":[],"defaults":{"dead-letter-topic":"nsqmesh_dead","durability":"fsync"},`
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		for path, want := range map[string]bool{"/policy?topic=t&channel=c": true, "/policy?topic=t%23ephemeral": false, "/policy": true} {
			if _, text := n.call("GET", path, ""); strings.Contains(text, listed) != want {
				t.Errorf("%s answers %s", path, text)
			}
		}
	})
}

func TestRaisedMemQueueSizeChoosesNothingAndSaysSo(t *testing.T) {
	t.Parallel()
	for size, says := range map[int64]bool{0: false, Defaults().MemQueueSize: false, 1_000_000: true} {
		onVirtualTime(t, func(t *testing.T, m virtualMesh) {
			n := m.start(1, func(o *Options) { o.MemQueueSize = size })
			n.mustPost("/pub?topic=t", "x")
			if n.broker.FindTopic("t").NotDurable() > 0 || strings.Contains(n.log.String(), "durability=memory") != says {
				t.Errorf("with %d, the message is in memory, or the log is wrong", size)
			}
		})
	}
}
