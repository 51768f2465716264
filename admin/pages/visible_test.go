package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestUsersTextHidesNothing(t *testing.T) {
	type object = map[string]any
	const name, shown = "web\u202e7\u200b", `web\u202e7\u200b`
	h := site(t, singleNode(fakeNode{
		"GET /stats": object{"health": "OK", "topics": []object{{"topic_name": "orders", "channels": []object{{
			"channel_name": "billing", "client_count": 1,
			"clients": []object{{"hostname": name, "client_id": name + "x", "user_agent": name, "topology_zone": name}},
		}}}}},
		"GET /audit":         object{"events": []object{{"through": name, "action": object{"kind": "delete-topic", "topic": "old"}}}},
		"GET /messages/find": api.Found{Messages: []api.FoundMessage{{Topic: "orders", Body: new(name)}}},
	}), admin.AdminRole)
	for _, path := range []string{"/consumers", "/topics/orders/billing", "/nodes/n1", "/search?q=web", "/events", "/messages"} {
		if text, _ := read(t, h, path); strings.ContainsAny(text, "\u202e\u200b") || !strings.Contains(text, shown) {
			t.Errorf("%s reads %+q", path, text)
		}
	}
	if _, page := read(t, h, "/actions/publish"+admin.Query("topic", "orders", "body", name)); !strings.Contains(page, name+"</textarea>") {
		t.Errorf("a form would send another body: %+q", page)
	}
}

func TestErrorsGetTheirLineBreaksBackAndKeepTheirPaths(t *testing.T) {
	for stored, want := range map[string]string{
		`failed:\r\n\t\tat a\n\ngoroutine 1\x1b`: "failed:\n\t\tat a\n\ngoroutine 1\\x1b",
		`C:\new\temp\n  at b\nError`:             "C:\\new\\temp\n  at b\nError",
		`app\lib\node.js`:                        `app\lib\node.js`,
		`"a\\n b"`:                               `"a\\n b"`,
	} {
		if got := errorLines(stored); got != want {
			t.Errorf("%s became %q, want %q", stored, got, want)
		}
	}
}
