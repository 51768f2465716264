package pages

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestPagesAgreeOnNumbersAndListPublishers(t *testing.T) {
	h := site(t, singleNode(fakeNode{
		"GET /topics":   json.RawMessage(`{"topics": ["orders", "unused"]}`),
		"GET /channels": json.RawMessage(`{"channels": ["a"]}`),
		"GET /stats": json.RawMessage(`{"health": "OK",
			"topics": [{"topic_name": "orders", "channels": [{"channel_name": "a", "depth": 30}, {"channel_name": "b", "depth": 40}]}],
			"producers": [{"client_id": "<shop>", "remote_address": "10.0.0.9:1", "pub_counts": [{"topic": "orders", "count": 77}]},
				{"client_id": "elsewhere"}]}`),
	}), admin.AdminRole)
	for path, wants := range map[string][]string{
		"/":              {"3 channels"},
		"/channels":      {"3 channels", "unused / a on no node"},
		"/topics":        {"Depth Last hour Backlog", " 70 40 "},
		"/topics/orders": {"Depth 70", "Backlog 40", "Publishers 1 connected", "&lt;shop&gt; 10.0.0.9:1 77 n1"},
	} {
		text, _ := read(t, h, path)
		for _, want := range wants {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %q:\n%s", path, want, text)
			}
		}
	}
}

func TestChannelPageSaysWhenTheBacklogClears(t *testing.T) {
	channel := api.Channel{Name: "billing", Depth: 1500, ClientCount: 1, InFlight: 1, OldestInFlight: time.Now().Add(-13 * time.Minute).UnixNano()}
	trend := api.Trend{Topic: "orders", Channel: "billing", SpanMs: 60_000, Out: 60, Depths: [16]int64{1500, 1520, 1540, 1560}}
	node := singleNode(fakeNode{
		"GET /stats":          api.Stats{Health: "OK", Topics: []api.Topic{{Name: "orders", Channels: []api.Channel{channel}}}},
		"GET /history/trends": api.Trends{Channels: []api.Trend{trend}},
	})
	text, _ := read(t, site(t, node, admin.AdminRole), "/topics/orders/billing")
	if !strings.Contains(text, "1,500 clears in about 25 min") || !strings.Contains(text, "Oldest job 13 min") {
		t.Errorf("the page says %s", text)
	}
}

func TestTopicsThatRefusePublishesAreMarked(t *testing.T) {
	now := []admin.PublishRefusal{{Nodes: []string{"n1"}}}
	for name, tc := range map[string]struct {
		queue    admin.Queue
		refusals []admin.PublishRefusal
		want     string
	}{
		"a node refuses":    {admin.Queue{Stuck: admin.Refusing}, now, "refuses publishes"},
		"during a handover": {admin.Queue{Stuck: admin.Handover}, now, "refuses publishes"},
		"its home is down":  {admin.Queue{Stuck: admin.NoHome}, nil, "refuses publishes"},
		"it is restored":    {admin.Queue{Stuck: admin.Restoring}, nil, "refuses publishes"},
		"it has no quorum":  {admin.Queue{Safety: admin.Safety{CopyState: admin.Halted}}, nil, "no quorum"},
		"some were refused": {admin.Queue{Stuck: admin.Deep}, []admin.PublishRefusal{{Lately: 3}}, "refused publishes lately"},
		"another problem":   {admin.Queue{Stuck: admin.Handover}, nil, ""},
	} {
		tc.queue.Nodes = []string{"n1"}
		tags := topicTags(&admin.TopicRow{Queue: tc.queue, Refusals: tc.refusals})
		if got := strings.Join(mapSlice(tags, func(t tag) string { return t.Label }), ", "); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
