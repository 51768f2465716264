package pages

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestDialogShowsThePlanBeforeAnyLoss(t *testing.T) {
	deleted := false
	h := site(t, singleNode(fakeNode{
		"GET /lookup": struct{}{}, "POST /topic/tombstone": nil,
		"POST /topic/delete": func(*http.Request) any { deleted = true; return nil },
	}), admin.AdminRole)
	const loss, form = "This drops 4 messages of orders: 4 waiting", "topic=orders&node=n1&delete=1"
	for _, kind := range []string{"delete-topic", "empty-topic", "drop-waiting"} {
		if text, _ := read(t, h, "/actions/"+kind+"?topic=orders"); !strings.Contains(text, loss) {
			t.Errorf("%s: %s", kind, text)
		}
	}
	if text := send(t, h, "/actions/tombstone", form); !strings.Contains(text, loss) || deleted {
		t.Errorf("a loss that was chosen in the form is not shown first: %s", text)
	}
	if text := send(t, h, "/actions/tombstone", form+"&consent=delete"); !deleted {
		t.Errorf("not deleted after the consent: %s", text)
	}
}

var consentField = regexp.MustCompile(`name="consent" value="([^"]*)"`)

// consentIn returns the consent that the form of a question sends, as a field to append to the others.
func consentIn(t *testing.T, h http.Handler, path string) string {
	t.Helper()
	_, page := read(t, h, path)
	if found := consentField.FindStringSubmatch(page); found != nil {
		return "&consent=" + url.QueryEscape(found[1])
	}
	return ""
}

func TestQuestionThatNamedNoLossComesAgainWhenMessagesHaveArrived(t *testing.T) {
	type object = map[string]any
	const topic, channel = "topic=orders", "topic=orders&channel=billing"
	for _, tc := range []struct {
		kind, form, route string
		consumers         int // a delete warns of them, but that names no loss
	}{
		{"empty-topic", topic, "/topic/empty", 0}, {"empty-channel", channel, "/channel/empty", 0},
		{"delete-topic", topic, "/topic/delete", 0}, {"delete-topic", topic, "/topic/delete", 1},
		{"delete-channel", channel, "/channel/delete", 0}, {"delete-channel", channel, "/channel/delete", 1},
		{"drop-waiting", channel, "/channel/waiting/drop", 0},
	} {
		var depth atomic.Int64
		var done atomic.Bool
		h := site(t, singleNode(fakeNode{
			"GET /lookup": struct{}{}, "GET /channels": object{"channels": []string{"billing"}},
			"GET /nodes":       object{"producers": []object{{"broadcast_address": "10.0.0.1", "http_port": 4151, "tcp_port": 4150, "topics": []string{"orders"}}}},
			"POST " + tc.route: func(*http.Request) any { done.Store(true); return object{} },
			"GET /stats": func(*http.Request) any {
				billing := object{"channel_name": "billing", "depth": depth.Load(), "client_count": tc.consumers}
				return object{"health": "OK", "topics": []object{{"topic_name": "orders", "depth": depth.Load(), "channels": []object{billing}}}}
			},
		}), admin.AdminRole)
		path := "/actions/" + tc.kind
		harmless := tc.form + consentIn(t, h, path+"?"+tc.form)
		if text := send(t, h, path, harmless); !done.Swap(false) {
			t.Errorf("%+v is not done while nothing waits: %s", tc, text)
		}
		depth.Store(250)
		if text := send(t, h, path, harmless); done.Load() || !strings.Contains(text, "This drops ") {
			t.Errorf("%+v does not ask again: %s", tc, text)
		}
		accepted := tc.form + consentIn(t, h, path+"?"+tc.form)
		depth.Store(300)
		if text := send(t, h, path, accepted); !done.Load() {
			t.Errorf("%+v is not done after a question that named a loss: %s", tc, text)
		}
	}
}

func TestReplaySkipsOnlyAfterAQuestionThatSaidSo(t *testing.T) {
	var skipped atomic.Int64
	var sent []string
	h := site(t, singleNode(fakeNode{
		"GET /stats": map[string]any{"topics": []api.Topic{{Name: "orders", Channels: []api.Channel{{Name: "billing"}}}}},
		"POST /channel/replay": func(req *http.Request) any {
			if req.FormValue("preview") == "" {
				sent = append(sent, req.FormValue("skip"))
			}
			return api.Replay{Skipped: skipped.Load(), Nodes: []api.ReplayNode{{Node: "n1"}}}
		},
	}), admin.AdminRole)
	const path, form = "/actions/replay", "topic=orders&channel=billing&from=1h"
	send(t, h, path, form)
	skipped.Store(3)
	if text := send(t, h, path, form); !strings.Contains(text, "This skips 3 messages") {
		t.Errorf("the loss is not shown first: %s", text)
	}
	send(t, h, path, form+consentIn(t, h, path+"?"+form))
	if !slices.Equal(sent, []string{"", "true"}) {
		t.Errorf("the replays had skip=%q, want it only in the second", sent)
	}
}

func TestDelayIsMillisecondsOnlyIfItIsAPlainNumber(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"": 0, "1500": 1500 * time.Millisecond, "1h 30m": 90 * time.Minute, "1h30": -1, "1,500": -1, "1h.30m": -1,
	} {
		if got := parseDelay(text); got != want {
			t.Errorf("%q is read as %v, want %v", text, got, want)
		}
	}
}

func TestNoActionReturnsToAPageThatItMayHaveRemoved(t *testing.T) {
	p := &Pages{}
	for _, tc := range []struct {
		kind                 admin.Kind
		topic, channel, want string
	}{
		{admin.DeleteTopic, "t", "", "/topics"},
		{admin.DeleteChannel, "t", "c", "/topics/t"},
		{admin.DeleteChannel, "t#ephemeral", "c", "/topics"},
		{admin.Disconnect, "t", "c#ephemeral", "/topics/t"},
		{admin.Disconnect, "t", "c", "/topics/t/c"},
	} {
		act := admin.Action{Kind: tc.kind, Topic: tc.topic, Channel: tc.channel}
		if got := p.pageAfter(act, false, p.channelLink(tc.topic, tc.channel)); got != tc.want {
			t.Errorf("%v ends on %s", tc, got)
		}
	}
	if text := send(t, site(t, singleNode(nil), admin.AdminRole), "/actions/delete-topic", "topic=old&consent=delete-topic"); !strings.Contains(text, "old is already gone") {
		t.Errorf("a repeated delete ends on: %s", text)
	}
}

func TestActionDoesNotRunIfItsWarningsAreUnknown(t *testing.T) {
	var posted []string
	node := withPolicies(&posted)
	node["POST /policy/preview"] = failure(http.StatusInternalServerError)
	text := send(t, site(t, node, admin.AdminRole), "/actions/delete-policy", "pattern=ord*")
	if len(posted) > 0 || !strings.Contains(text, "Not done: failed.") {
		t.Errorf("the node got %q, and the page says %s", posted, text)
	}
}
