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
