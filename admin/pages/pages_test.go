package pages

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestEveryPageRenders(t *testing.T) {
	type object = map[string]any
	busy := singleNode(fakeNode{
		"GET /nodes":    object{"producers": []object{{"broadcast_address": "10.0.0.1", "http_port": 4151, "tcp_port": 4150, "topics": []string{"orders"}}}},
		"GET /channels": object{"channels": []string{"billing"}},
		"GET /stats": object{"version": "1.3.0", "health": "OK", "cursor": "x-1", "topics": []object{
			{"topic_name": "orders", "depth": 4, "channels": []object{{"channel_name": "billing", "depth": 9, "message_count": 20, "client_count": 2,
				"lost": object{"expired": 3}, "clients": []object{{"client_id": "web", "hostname": "web-7", "remote_address": "10.0.0.9:5"}}}}},
		}},
		"GET /history/trends": object{"channels": []object{{"topic": "orders", "channel": "billing", "span_ms": 300000, "idle_ms": 90000, "in": 300, "grown": 9}}},
		"GET /disk":           object{"topics": []object{{"topic": "orders", "waiting": 1024, "retained": 2048, "copies": 4096}}, "rest": object{"journals": 8192}},
		"GET /policy":         object{"rules": []object{{"pattern": "orders", "source": "mesh", "policy": object{"max-depth": "7"}}}},
		"GET /audit": object{"entries": []object{{"when": "2026-01-02T15:04:05Z", "who": "anna", "action": object{"kind": "delete-topic", "topic": "old"}, "result": object{"ok": true}}},
			"events": []object{{"when": "2026-01-02T15:04:05Z", "action": object{"kind": "crashed", "nodes": []string{"n1"}}, "result": object{"ok": true, "summary": "crashed"}}}},
		"GET /messages/find": func(req *http.Request) any {
			if req.FormValue("text") != "" || req.FormValue("id") == "nothing-like-it" {
				return object{}
			}
			return object{"messages": []object{{"topic": "orders", "id": "0123456789abcdef", "body": "x",
				"places":      []object{{"node": "n1", "channel": "billing", "state": "in_flight"}},
				"dead_letter": object{"topic": "orders", "channel": "billing", "attempts": 5, "reason": "timed out", "died": 1, "published": 1}}}}
		},
	})
	h := site(t, busy, admin.AdminRole)
	for path, want := range map[string]string{
		"/":                                      "not ready orders / billing 9 messages waiting; 2 consumers connected",
		"/channels":                              "orders / billing",
		"/channels?stuck=ready":                  "orders / billing not ready",
		"/channels?stuck=paused":                 "No channel matches",
		"/topics":                                "Create a topic or channel",
		"/topics/orders":                         "Lost 3 3 expired",
		"/topics/orders/billing":                 "Needs attention: 9 messages waiting",
		"/nodes":                                 "n1",
		"/nodes/n1":                              "Drain",
		"/nodes/n1/drain":                        "Drain it first",
		"/disk":                                  "orders 7 KiB 1 KiB 2 KiB 4 KiB Journals 8 KiB",
		"/risk":                                  "All nodes answer",
		"/consumers":                             "web-7",
		"/policies":                              "max-depth=7",
		"/mesh":                                  "n1",
		"/lookup?topic=orders":                   "Channels billing",
		"/counter":                               "20",
		"/events":                                "anna",
		"/audit?q=old":                           "Delete topic",
		"/messages?topic=orders":                 "In flight in billing on n1",
		"/messages?topic=orders&channel=billing": "Dead-lettered by orders / billing",
		"/search?q=web-7":                        "Consumers",
		"/search?q=old":                          "Delete topic old by anna",
		"/search?q=0123456789abcdef":             "Dead letter 0123456789abcdef in orders, from orders/billing: in flight in billing on n1",
		"/search?q=nothing-like-it":              "No topic, channel, node, consumer, message or event matches",
		"/actions/publish?topic=orders":          "Publish a message to orders",
		"/actions/create-topic":                  "Create it on",
		"/actions/drain?node=n1":                 "Drain n1?",
		"/actions/cancel-drain?node=n1":          "Cancel the drain of n1?",
		"/actions/forget?node=n1":                "Forget n1?",
		"/actions/send-back?topic=orders":        "Send back all waiting messages of orders?",
		"/actions/move-waiting?topic=orders&id=1":             "Move 1 message of orders",
		"/actions/drop-waiting?topic=orders&id=1":             "Drop 1 message of orders?",
		"/actions/set-policy":                                 "Set a policy",
		"/actions/empty-channel?topic=orders&channel=billing": "This drops 9 messages",
	} {
		t.Run(path, func(t *testing.T) {
			text, page := read(t, h, path)
			if !strings.Contains(text, want) {
				t.Errorf("it lacks %q:\n%s", want, text)
			}
			checkAccessibility(t, page)
		})
	}
	t.Run("an action with any subject or none", func(t *testing.T) {
		for _, kind := range []admin.Kind{admin.CreateTopic, admin.CreateChannel, admin.DeleteTopic, admin.PauseChannel, admin.EmptyTopic,
			admin.EmptyChannel, admin.Tombstone, admin.Publish, admin.Requeue, admin.Move, admin.DropWaiting, admin.DrainNode, admin.Disconnect} {
			for _, query := range []string{"", "topic=orders", "topic=orders&channel=billing", "node=n1", "topic=orders&node=n1"} {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/actions/"+string(kind)+"?"+query, nil))
				if w.Code != http.StatusOK && w.Code != http.StatusNotFound {
					t.Errorf("%s?%s: got status %d, want 200 or 404", kind, query, w.Code)
				}
			}
		}
	})
	t.Run("a trailing slash", func(t *testing.T) {
		for path, want := range map[string]string{"/topics/": "/topics", "/%5Cother.example/": "", "/%09/other.example/": ""} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			if got := w.Header().Get("Location"); got != want {
				t.Errorf("%s leads to %q, want %q", path, got, want)
			}
		}
	})
}

var (
	fields = regexp.MustCompile(`<(?:input|select|textarea)[^>]*>`)
	links  = regexp.MustCompile(`(?s)<(a|button)\b([^>]*)>(.*?)</(?:a|button)>`)
)

// checkAccessibility checks the markup that screen readers need most. A browser test checks the rest.
func checkAccessibility(t *testing.T, page string) {
	t.Helper()
	if n := strings.Count(page, "<h1"); n != 1 {
		t.Errorf("it has %d headings of the first level", n)
	}
	if tables, captions := strings.Count(page, "<table"), strings.Count(page, "<caption"); tables != captions {
		t.Errorf("%d tables have %d captions", tables, captions)
	}
	for _, at := range fields.FindAllStringIndex(page, -1) {
		field, before := page[at[0]:at[1]], page[:at[0]]
		labelled := strings.LastIndex(before, "<label") > strings.LastIndex(before, "</label>")
		if !labelled && !strings.Contains(field, `type="hidden"`) && !strings.Contains(field, "aria-label=") {
			t.Errorf("no label: %s", field)
		}
	}
	for _, link := range links.FindAllStringSubmatch(page, -1) {
		if strings.TrimSpace(plain(link[3])) == "" && !strings.Contains(link[2], "aria-label=") {
			t.Errorf("no name: %s", link[0])
		}
	}
}

func TestEmptyNodeShowsHowToPublish(t *testing.T) {
	h := site(t, singleNode(fakeNode{"GET /topics": map[string]any{"topics": []string{}}, "GET /stats": map[string]any{"health": "OK", "topics": []any{}}}), admin.AdminRole)
	if text, _ := read(t, h, "/"); !strings.Contains(text, "http://10.0.0.1:4151/pub?topic=test") {
		t.Errorf("the overview has no address to publish to:\n%s", text)
	}
}

func TestActionRedirectsToPreviousPage(t *testing.T) {
	h := site(t, singleNode(fakeNode{"POST /topic/pause": map[string]any{}, "GET /nodes": map[string]any{"producers": []map[string]any{
		{"broadcast_address": "10.0.0.1", "http_port": 4151, "tcp_port": 4150, "topics": []string{"orders"}}}}}), admin.AdminRole)
	text := send(t, h, "/actions/pause-topic", "topic=orders&back=/topics?q=ord")
	if !strings.Contains(text, "Pause topic orders: paused on n1.") || !strings.Contains(text, "1 topic ") {
		t.Errorf("after an action: %s", text)
	}
	text = send(t, h, "/actions/pause-topic", "topic=orders&back=https://elsewhere.example/")
	if !strings.Contains(text, "Needs attention") {
		t.Errorf("redirected to another site: %s", text)
	}
	text = send(t, h, "/actions/publish", "topic=orders&body=&defer=7")
	if !strings.Contains(text, "Not done: the message has no body.") {
		t.Errorf("an empty message: %s", text)
	}
}

func TestLoginPage(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	if err := access.AddUser(file, "anna", admin.Viewer, ""); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	users, err := access.OpenUsers(file, log)
	if err != nil {
		t.Fatal(err)
	}
	p := New(admin.New(admin.Options{Users: users, BasePath: "/nsq", Log: log}))
	text, page := read(t, p.Handler(), "/nsq/login?failed=1&next=/nsq/topics")
	if !strings.Contains(text, "Wrong name or password") || !strings.Contains(page, `action="/nsq/login"`) || !strings.Contains(page, `value="/nsq/topics"`) {
		t.Errorf("the page is %s", page)
	}
	checkAccessibility(t, page)
}
