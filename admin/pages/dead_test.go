package pages

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// withADeadNode returns a node whose mesh has a dead member n2. Both have the topic orders.
func withADeadNode() fakeNode {
	type object = map[string]any
	node := singleNode(fakeNode{
		"GET /nodes": object{"producers": []object{{"broadcast_address": "10.0.0.1", "http_port": 4151, "tcp_port": 4150, "topics": []string{"orders"}}}},
		"GET /stats": object{"version": "1.3.0", "health": "OK", "topics": []object{{"topic_name": "orders", "channels": []object{{"channel_name": "billing"}}}}},
		"GET /debug": object{"topic:orders:": []object{{"broadcast_address": "10.0.0.2", "http_port": 4151}}, "channel:orders:billing": []object{{"broadcast_address": "10.0.0.2", "http_port": 4151}}},
	})
	mesh := node["GET /mesh"].(object)
	mesh["members"] = append(mesh["members"].([]object), object{
		"id": "id-n2", "name": "n2", "status": "dead", "status_for_ms": 34_000, "broadcast_address": "10.0.0.2", "http_port": 4151, "tcp_port": 4150,
	})
	return node
}

func TestPagesShowDeadNode(t *testing.T) {
	h := site(t, withADeadNode(), admin.AdminRole)
	for _, c := range []struct{ path, shows, hides string }{
		{"/nodes/n2", "This node has been dead for 34 s.", "only on n2"}, // n1 has its channels, too
		{"/nodes/n2", "orders / billing", "1 of 1 nodes"},
		{"/nodes/n2", "its message counts are unknown", "topics and messages are unknown"},
		{"/lookup?topic=orders", "n1 10.0.0.1:4150", "10.0.0.2:4150"}, // lookups leave it out
		{"/risk", "Start n2 again on its data directory", "All nodes answer"},
		{"/risk", "No node remembers how many messages it had.", "Safe on other"},
		{"/", "No messages are waiting.", "No channels yet"},
		{"/topics/orders", "n2 has been dead for 34 s.", "Only on"},
	} {
		text, _ := read(t, h, c.path)
		if !strings.Contains(text, c.shows) || strings.Contains(text, c.hides) {
			t.Errorf("%s lacks %q or has %q:\n%s", c.path, c.shows, c.hides, text)
		}
	}
}

func TestReplayPreviewNamesMissingNodes(t *testing.T) {
	node := withADeadNode()
	node["POST /channel/replay"] = map[string]any{"again": 7, "nodes": []map[string]any{{"node": "n1", "again": 7}, {"node": "n2", "error": "the node is away"}}}
	const path = "/actions/replay?topic=orders&channel=billing"
	text, _ := read(t, site(t, node, admin.AdminRole), path)
	if !strings.Contains(text, "in the last hour: 7 messages") || !strings.Contains(text, "do not include n2: the node is away.") {
		t.Errorf("the page says %s", text)
	}
	h := site(t, node, admin.AdminRole)
	const form = "topic=orders&channel=billing&back=/&from="
	for sent, want := range map[string]string{
		"15m&since=2020-01-02T03:04:05Z": "delivers 7 messages again: those since 2020-01-02 03:04:05",
		"15m&since=soon":                 "must be start, end, a time such as",
		"2020-01-02T03:04:05Z&since=":    "redelivering 7 messages on 1 of 2 nodes",
	} {
		if text := send(t, h, "/actions/replay", form+sent); !strings.Contains(text, want) {
			t.Errorf("from=%s: the page lacks %q:\n%s", sent, want, text)
		}
	}
	if text, _ := read(t, h, "/topics/orders/billing"); strings.Contains(text, "Replay") {
		t.Errorf("a channel whose topic retains nothing offers a replay:\n%s", text)
	}
	refuses := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/channel/replay" {
			http.Error(w, `{"message":"NOT_RETAINED"}`, http.StatusConflict)
			return
		}
		node.ServeHTTP(w, req)
	})
	w := httptest.NewRecorder()
	site(t, refuses, admin.AdminRole).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	if text := plain(w.Body.String()); !strings.Contains(text, "Nothing to replay") || strings.Count(text, "set a policy with retain") != 1 {
		t.Errorf("without a history it says %s", text)
	}
}

func TestGraphsSayThatTheyLackADeadNodeThatHadTheQueue(t *testing.T) {
	node := withADeadNode()
	node["GET /history"] = api.History{StepMs: 10_000, Series: []api.Series{{Depth: []int64{1, 2}, In: []int64{3, 4}}}}
	node["GET /channels"] = map[string]any{"channels": []string{"billing", "mail"}}
	h := site(t, node, admin.AdminRole)
	for path, lacks := range map[string]bool{"/topics/orders": true, "/topics/orders/billing": true, "/topics/orders/mail": false} {
		text, page := read(t, h, path)
		says := strings.Contains(text, "times in UTC without n2") && strings.Contains(text, "The graphs lack its past")
		if says != lacks || strings.Contains(page, `class="gap"`) != lacks {
			t.Errorf("%s should lack n2: %t\n%s", path, lacks, text)
		}
	}
	if text, _ := read(t, h, "/channels"); !strings.Contains(text, "The graphs lack its past") {
		t.Errorf("the list does not explain its sparklines:\n%s", text)
	}
}

// withAnAbsentNode is withADeadNode with another status for n2.
func withAnAbsentNode(status string) fakeNode {
	node := withADeadNode()
	node["GET /mesh"].(map[string]any)["members"].([]map[string]any)[1]["status"] = status
	return node
}

func TestOnlyAbsentNodesCanBeForgottenAndShowHowTheyWent(t *testing.T) {
	for _, status := range []string{"dead", "unknown", "left"} {
		h := site(t, withAnAbsentNode(status), admin.AdminRole)
		for node, isAbsent := range map[string]bool{"n1": false, "n2": true} {
			text, page := read(t, h, "/nodes/"+node)
			if (pathOfLink(page, "Forget") != "") != isAbsent || strings.Contains(page, ">"+status+"<") != isAbsent {
				t.Errorf("n2 is %s, and the page of %s says %s", status, node, text)
			}
		}
	}
}

func TestEmptyBesideAStoppedNodeIsShownAsPartlyDone(t *testing.T) {
	node := withAnAbsentNode("left")
	node["POST /topic/empty"] = api.Dropped{}
	h, w := site(t, node, admin.AdminRole), httptest.NewRecorder()
	req := httptest.NewRequest(http.MethodPost, "/actions/empty-topic", strings.NewReader("topic=orders&back=/&consent=empty-topic"))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	h.ServeHTTP(w, req)
	if text, page := read(t, h, w.Header().Get("Location")); !strings.Contains(page, `data-key="result" class="notice warn"`) {
		t.Errorf("the result is no warning: %s", text)
	}
	if row := eventRow(admin.AuditEntry{Result: admin.Result{OK: true, Partial: true}}); row.Label != "partly done" {
		t.Errorf("such an event has the label %q", row.Label)
	}
}
