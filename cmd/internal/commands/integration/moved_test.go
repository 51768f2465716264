package integration

import (
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/backup"
)

// mustReplayTo replays a channel from the start, after which that many messages must wait in it on all nodes together.
func (m *mesh) mustReplayTo(channel string, want int64) {
	m.t.Helper()
	m.post(0, "/channel/replay?topic=orders&from=start&channel="+channel, "")
	var depth int64
	for node := range m.nodes {
		for _, c := range m.stats(node, "orders").Channels {
			if c.Name == channel {
				depth += c.Depth
			}
		}
	}
	if depth != want {
		m.t.Errorf("%d messages wait in %s after a replay, want %d", depth, channel, want)
	}
}

func TestDrainedMessagesAreBackedUpAndReplayedOnce(t *testing.T) {
	t.Parallel()
	m, channels := startMesh(t, 3), []string{"audit", "billing", "mail", "search", "shipping"}
	m.create("orders", `{"retain":"1h"}`, channels...)
	m.post(0, "/mpub?topic=orders", "a\nb")
	m.post(0, "/channel/empty?topic=orders&channel=billing", "")
	m.post(0, "/mpub?topic=orders", "c\nd")
	m.post(0, "/drain?wait=0s&stay=true", "")
	testkit.Wait(t, "the drain", func() bool {
		var drain api.Drain
		return m.Client.Get(t.Context(), m.nodes[0].HTTP, "/drain", nil, &drain) == nil && drain.State == "drained"
	})
	records := recordsOf(t, m.take())
	if len(records) != 4 || len(records[0].Channels) != 4 || len(records[3].Channels) != 5 || !records[0].Retained {
		t.Errorf("want one record of each message, got %+v", records)
	}
	for _, channel := range channels {
		m.mustReplayTo(channel, 4)
	}
}

func TestPausedTopicIsRestoredWithEachMessageOnce(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.create("orders", `{"retain":"1h"}`, "audit", "billing")
	m.post(0, "/pub?topic=orders", "a")
	m.post(0, "/topic/pause?topic=orders", "")
	m.post(1, "/pub?topic=orders", "waiting")
	late := backup.Batch{Topic: "orders", Records: []backup.Record{ // as on a node that learns of the pause later
		{ID: 1, Timestamp: time.Now().UnixNano(), Body: "b", Retained: true, Channels: []backup.Pending{{Channel: "audit"}, {Channel: "billing"}}},
	}}
	m.post(0, "/restore?log=true", string(late.Append(nil)))
	restored := startMesh(t, 1)
	if _, err := restored.restore(t.Context(), m.take(), false); err != nil {
		t.Fatal(err)
	}
	if streams := restored.state().Streams; len(streams) != 1 || streams[0].Last != 3 {
		t.Errorf("want one log of three messages, got %+v", streams)
	}
	restored.mustReplayTo("billing", 2)
	restored.post(0, "/topic/unpause?topic=orders", "")
	restored.expect("orders", "billing", "a", "b", "waiting")
}
