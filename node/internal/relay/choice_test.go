package relay

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const wide = 24

// inWideMesh runs a test on nodes 0 to 23 and some more, which all have topic t. Nodes 3 and 17 are in a zone of their own.
func inWideMesh(t *testing.T, test func(*testing.T, *mesh), more ...string) {
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{t: t, memory: 1000, nodes: map[string]*node{}, closer: map[string]int{"3": 2, "17": 2}}
		m.start(append(differentBodies(wide), more...)...)
		defer m.end()
		for name := range m.nodes {
			m.topic(name, "t")
		}
		synctest.Wait()
		test(t, m)
	})
}

func (m *mesh) consumeEverywhere(ready int) map[string]*consumer {
	all := map[string]*consumer{}
	for name := range m.nodes {
		all[name] = m.consume(name, ready)
	}
	time.Sleep(2 * warmUp)
	return all
}

func (m *mesh) wantStreams(want int) {
	m.t.Helper()
	got := 0
	for _, n := range m.nodes {
		n.relay.mu.Lock()
		got += len(n.relay.upstreams)
		n.relay.mu.Unlock()
	}
	if got != want {
		m.t.Errorf("got %d streams, want %d", got, want)
	}
}

const standingStreams = permanentSubscribers*(wide-2) + 2

func TestBacklogsEverywhereOpenNoStreams(t *testing.T) {
	inWideMesh(t, func(t *testing.T, m *mesh) {
		consumers := m.consumeEverywhere(1)
		m.wantStreams(standingStreams)
		for name, c := range consumers {
			m.publish(name, "taken", "waits")
			c.subscription.Take(make([]message.Message, 0, 1))
		}
		time.Sleep(10 * time.Second)
		m.wantStreams(standingStreams)
	})
}

func TestOnlyReadyNodeHelpsAllAndLeavesAfterItsAnswers(t *testing.T) {
	inWideMesh(t, func(t *testing.T, m *mesh) {
		c := m.consumeEverywhere(0)["5"]
		c.subscription.SetReady(100)
		for name := range m.nodes {
			m.publish(name, name)
		}
		ids := message.IDs(append(c.take(), c.take()...)) // the farthest source nodes wait longest for help
		if len(ids) != wide {
			t.Fatalf("got %d messages, want %d", len(ids), wide)
		}
		for range 5 { // longer than a source node accepts answers of a node that has left
			time.Sleep(helpTime)
			c.subscription.Touch(ids, noFailure(t))
		}
		c.subscription.Finish(ids, noFailure(t))
		time.Sleep(helpTime + 3*checkPeriod)
		for name, n := range m.nodes {
			if st := n.broker.Load().Stats("t", "c")[0].Channels[0]; st.Depth+st.InFlight > 0 {
				t.Errorf("node %s still has its message", name)
			}
		}
		m.wantStreams(standingStreams)
	})
}

func TestPermanentSubscriberIsNearAndGetsMessagesAtOnce(t *testing.T) {
	inWideMesh(t, func(t *testing.T, m *mesh) {
		consumers := m.consumeEverywhere(1)
		consumers["3"].subscription.SetReady(0)
		m.publish("3", "x")
		time.Sleep(pollPeriod / 10)
		if got := consumers["17"].subscription.Take(make([]message.Message, 0, 1)); len(got) != 1 {
			t.Error("the consumer in the owner's zone got nothing")
		}
	})
}

func TestAllSubscribeAtANodeWithoutANote(t *testing.T) {
	inWideMesh(t, func(t *testing.T, m *mesh) {
		for _, name := range differentBodies(wide) {
			m.consume(name, 1)
		}
		time.Sleep(2 * warmUp)
		m.wantStreams(standingStreams + wide)
	}, "old")
}

func TestEphemeralChannelStaysWhenItGetsOtherPermanentSubscribers(t *testing.T) {
	inWideMesh(t, func(t *testing.T, m *mesh) {
		const name = "c#ephemeral"
		var first *queue.Channel
		var all []*queue.Subscription
		for _, node := range []string{"9", "8", "7", "6"} { // each is nearer to node 5 in the ring
			s, err := m.channel(node, "t", name).Subscribe(&consumer{}, queue.Terms{})
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, s)
			time.Sleep(2 * checkPeriod)
			c := m.topic("5", "t").FindChannel(name)
			if c == nil || (first != nil && c != first) {
				t.Fatalf("the channel was missing after a consumer came to node %s", node)
			}
			first = c
		}
		for _, s := range all {
			s.Close()
		}
		time.Sleep(2 * checkPeriod)
		if m.topic("5", "t").FindChannel(name) != nil {
			t.Error("the channel outlives its consumers")
		}
		m.wantStreams(0)
	})
}

func TestNotesKeepTheirFormat(t *testing.T) {
	got := encodeNote(map[uint32]channelFlags{channelName{"t", "c"}.hash(): consumed, 7: waiting})
	if want := "\x01\x00\x00\x00\x07\x02\x5d\xab\xf7\x05\x01"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzNote(f *testing.F) {
	f.Add("\x01\x00\x00\x00\x07\x02", uint32(7), uint16(3))
	f.Add("", uint32(0), uint16(maxNote/entrySize+1))
	f.Fuzz(func(t *testing.T, text string, hash uint32, channels uint16) {
		Note{Text: text}.flagsOf(hash)
		channelsNeedingHelp(map[string]Note{"a": {Text: text}})
		all := map[uint32]channelFlags{}
		for i := range uint32(channels % 1000) {
			all[hash+i*0x9e3779b9] = channelFlags(i + 1)
		}
		note := Note{Text: encodeNote(all)}
		got, ok := note.flagsOf(hash), note.isValid()
		if ok != (len(all) <= maxNote/entrySize) || (ok && got != all[hash]) {
			t.Errorf("%d channels: got marks %d, %v", len(all), got, ok)
		}
	})
}
