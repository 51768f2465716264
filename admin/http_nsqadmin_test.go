package admin

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// stockStats is one topic with a channel and a consumer, as a stock nsqd describes it.
const stockStats = `{"version":"1.3.0","health":"OK","start_time":1,"topics":[{"topic_name":"topic-a","depth":3,"backend_depth":1,"message_count":10,
"paused":false,"e2e_processing_latency":{"count":2,"percentiles":[{"quantile":0.5,"value":100}]},"channels":[{"channel_name":"c","depth":2,"backend_depth":0,
"in_flight_count":1,"deferred_count":4,"requeue_count":5,"timeout_count":6,"message_count":7,"client_count":1,"paused":true,"zone_local_msg_count":2,
"e2e_processing_latency":{"count":0,"percentiles":null},"clients":[{"client_id":"x","hostname":"x.example","version":"V2","remote_address":"1.1.1.1:9",
"ready_count":1,"connect_ts":1,"user_agent":"go-nsq","tls_negotiated_protocol":""}]}]}]}`

func stockCall(a *Admin, role Role, method, path, body string) *httptest.ResponseRecorder {
	req := httptest.NewRequest(method, path, strings.NewReader(body))
	if role != Nobody {
		a.Users = nil
		a.ReadOnly = role == Viewer
	}
	req.RemoteAddr = "127.0.0.1:9"
	w := httptest.NewRecorder()
	a.Handler(http.NotFoundHandler()).ServeHTTP(w, req)
	return w
}

var connectedField = regexp.MustCompile(`"connected":\d+`)

// The answers are those that a stock nsqadmin gives with one nsqlookupd.
func TestNsqadminAPIReads(t *testing.T) {
	f := newFakeFleet(2, []byte(stockStats))
	a := f.patientAdmin()
	const unknown = `502 {"message":"UPSTREAM_ERROR: failed to query any nsqlookupd: got response 404 Not Found \"{\\\"message\\\":\\\"TOPIC_NOT_FOUND\\\"}\""}`
	for path, want := range map[string]string{
		"/api/topics":               `200 {"message":"","topics":["known-only"]}`,
		"/api/topics?inactive=true": `200 {"message":"","topics":{"known-only":[]}}`,
		"/api/topics?inactive=yes":  `200 {"message":"","topics":["known-only"]}`,
		"/api/topics?a=%zz":         `400 {"message":"invalid URL escape \"%zz\""}`,
		"/api/topics/gone":          unknown,
		"/api/topics/gone/c":        unknown,
		"/api/topics/known-only":    `502 {"message":"UPSTREAM_ERROR: failed to query any nsqd: "}`,
		"/api/topics/topic-a/gone":  `500 {"message":"INTERNAL_ERROR"}`,
		"/api/nodes/1.2.3.4:5":      `404 {"message":"NODE_NOT_FOUND"}`,
		"/api/nothing":              `404 {"message":"NOT_FOUND"}`,
		"/api/counter": `200 {"message":"","stats":{"topic-a:c:10.0.0.1:4151":{"channel_name":"c","message_count":7,"node":"10.0.0.1:4151","topic_name":"topic-a"},` +
			`"topic-a:c:10.0.0.2:4151":{"channel_name":"c","message_count":7,"node":"10.0.0.2:4151","topic_name":"topic-a"}}}`,
	} {
		w := stockCall(a, AdminRole, "GET", path, "")
		if got := http.StatusText(w.Code) + " " + w.Body.String(); got != http.StatusText(status(want))+want[3:] {
			t.Errorf("%s answers\n%s, want\n%s", path, got, want)
		}
	}
	for path, parts := range map[string][]string{
		"/api/topics/topic-a": {
			`{"node":"*","hostname":"","topic_name":"topic-a","depth":6,"backend_depth":2,"message_count":20,`, `"memory_depth":4,"zone_local_msg_count":4,"delivery_msg_count":4`,
			`"percentiles":[{"average":100,"count":4,"max":100,"min":100,"quantile":0.5}]`, `"nodes":[{"node":"10.0.0.1:4151","hostname":"n1.example",`,
			`"channel_name":"c"`, `"message":""}`,
		},
		"/api/topics/topic-a/c": {
			`{"node":"*","hostname":"","topic_name":"topic-a","channel_name":"c","depth":4,"backend_depth":0,"in_flight_count":2,"deferred_count":8,"message_count":14,` +
				`"zone_local_msg_count":4,"requeue_count":10,"timeout_count":12,"client_count":2,"paused":true,"memory_depth":4,`,
			`"nodes":[{"node":"10.0.0.1:4151"`, `"client_id":"x"`, `"node":"10.0.0.2:4151","connected":`,
		},
		"/api/nodes": {
			`"nodes":[{"remote_addresses":["10.0.0.1:4161/r:1"],"remote_address":"r:1","hostname":"n1.example","broadcast_address":"10.0.0.1","tcp_port":4150,` +
				`"http_port":4151,"version":"1.3.0","topics":[{"tombstoned":false,"topic":"topic-a"}],"out_of_date":false},`,
		},
		"/api/nodes/10.0.0.2:4151": {`{"message":"","node":"10.0.0.2:4151","topics":[{"node":"10.0.0.2:4151","hostname":"n2.example"`, `"total_clients":1,"total_messages":10}`},
	} {
		w := stockCall(a, AdminRole, "GET", path, "")
		body := connectedField.ReplaceAllString(w.Body.String(), `"connected":`)
		if w.Code != 200 || w.Header().Get("X-Nsq-Content-Type") != "nsq; version=1.0" {
			t.Errorf("%s answers %d %v", path, w.Code, w.Header())
		}
		for _, part := range parts {
			if !strings.Contains(body, part) {
				t.Errorf("%s lacks\n%s in\n%s", path, part, body)
			}
		}
	}
	f.set(1, func(n *fakeNode) { n.stats = []byte("{") })
	if w := stockCall(a, AdminRole, "GET", "/api/nodes/10.0.0.2:4151", ""); w.Code != http.StatusNotFound {
		t.Errorf("status %d for a node that is not a producer", w.Code)
	}
}

func status(answer string) int {
	code := 0
	for _, digit := range answer[:3] {
		code = 10*code + int(digit-'0')
	}
	return code
}

func TestNsqadminAPIActs(t *testing.T) {
	for name, c := range map[string]struct {
		role               Role
		method, path, body string
		code               int
		says, posts        string // the answer, and the requests that the second node received
	}{
		"create a topic":               {AdminRole, "POST", "/api/topics", `{"topic":"new"}`, 200, "", ""},
		"create a channel":             {AdminRole, "POST", "/api/topics", `{"topic":"topic-a","channel":"d"}`, 200, "", "/topic/create?topic=topic-a /channel/create?channel=d&topic=topic-a"},
		"create nothing":               {AdminRole, "POST", "/api/topics", "", 400, "EOF", ""},
		"create a bad topic":           {AdminRole, "POST", "/api/topics", `{"topic":"a b"}`, 400, "INVALID_TOPIC", ""},
		"create a bad channel":         {AdminRole, "POST", "/api/topics", `{"topic":"t","channel":"a b"}`, 400, "INVALID_CHANNEL", ""},
		"pause a topic":                {AdminRole, "POST", "/api/topics/topic-a", `{"action":"pause"}`, 200, "", "/topic/pause?topic=topic-a"},
		"resume a channel":             {AdminRole, "POST", "/api/topics/topic-a/c", `{"action":"unpause"}`, 200, "", "/channel/unpause?channel=c&topic=topic-a"},
		"empty a channel":              {AdminRole, "POST", "/api/topics/topic-a/c", `{"action":"empty"}`, 200, "", "/channel/empty?channel=c&scope=local&topic=topic-a&report=true"},
		"explode a channel":            {AdminRole, "POST", "/api/topics/topic-a/c", `{"action":"explode"}`, 400, "INVALID_ACTION", ""},
		"pause an unknown topic":       {AdminRole, "POST", "/api/topics/gone", `{"action":"pause"}`, 502, "UPSTREAM_ERROR", ""},
		"empty a topic of no node":     {AdminRole, "POST", "/api/topics/known-only", `{"action":"empty"}`, 502, "no live node has the topic", ""},
		"delete a topic":               {AdminRole, "DELETE", "/api/topics/topic-a", "", 200, "", "/topic/delete?scope=mesh&topic=topic-a&report=true"},
		"delete a channel":             {AdminRole, "DELETE", "/api/topics/topic-a/c", "", 200, "", "/channel/delete?channel=c&scope=mesh&topic=topic-a&report=true"},
		"delete an unknown topic":      {AdminRole, "DELETE", "/api/topics/gone", "", 502, "TOPIC_NOT_FOUND", ""},
		"tombstone a node":             {AdminRole, "DELETE", "/api/nodes/10.0.0.2:4151", `{"topic":"topic-a"}`, 200, "", "/topic/delete?scope=local&topic=topic-a&report=true"},
		"tombstone without a body":     {AdminRole, "DELETE", "/api/nodes/10.0.0.2:4151", "", 400, "INVALID_BODY", ""},
		"tombstone for a bad topic":    {AdminRole, "DELETE", "/api/nodes/10.0.0.2:4151", "{}", 400, "INVALID_TOPIC", ""},
		"another method":               {AdminRole, "PUT", "/api/topics/topic-a", "", 405, "METHOD_NOT_ALLOWED", ""},
		"a viewer pauses":              {Viewer, "POST", "/api/topics/topic-a", "", 403, "FORBIDDEN", ""},
		"a viewer deletes":             {Viewer, "DELETE", "/api/topics/topic-a", "", 403, "FORBIDDEN", ""},
		"a viewer reads configuration": {Viewer, "GET", "/config/log_level", "", 403, "FORBIDDEN", ""},
		"lookup addresses are listed":  {AdminRole, "GET", "/config/nsqlookupd_http_addresses", "", 200, `["10.0.0.1:4161","10.0.0.2:4161"]`, ""},
		"lookup addresses are set":     {AdminRole, "PUT", "/config/nsqlookupd_http_addresses", `["a:1"]`, 200, `["a:1"]`, ""},
		"addresses must be a list":     {AdminRole, "PUT", "/config/nsqlookupd_http_addresses", `a:1`, 400, "INVALID_VALUE", ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeFleet(2, []byte(stockStats))
			w := stockCall(f.patientAdmin(), c.role, c.method, c.path, c.body)
			if c.says == "" {
				c.says = `{"message":""}`
			}
			if got := strings.Join(f.nodes[1].posts, " "); w.Code != c.code || !strings.Contains(w.Body.String(), c.says) || got != c.posts {
				t.Errorf("answered %d %s, and the node received %q", w.Code, w.Body, got)
			}
		})
	}
}

func TestNsqadminAPIWarnsOfNodesThatDoNotAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(2, []byte(stockStats))
		a := f.admin()
		f.set(1, func(n *fakeNode) { n.hangs = true })
		w := stockCall(a, AdminRole, "GET", "/api/topics/topic-a", "")
		if w.Code != 200 || !strings.Contains(w.Body.String(), `"message":"WARNING: did not answer in time"`) {
			t.Errorf("answered %d %s", w.Code, w.Body)
		}
		time.Sleep(defaultTimeout) // requests to the hung node end
	})
}

func TestNsqadminAPIFailsAnActionThatNoNodeHasPerformed(t *testing.T) {
	f := newFakeFleet(2, []byte(stockStats))
	f.lost = true
	w := stockCall(f.patientAdmin(), AdminRole, "DELETE", "/api/topics/topic-a", "")
	if w.Code != http.StatusBadGateway || !strings.Contains(w.Body.String(), "NO_QUORUM") {
		t.Errorf("answered %d %s", w.Code, w.Body)
	}
}

// A secured node lists no topics under /nodes for a caller without a login.
func TestAnNsqadminFindsTheNodesOfAHiddenTopic(t *testing.T) {
	f := newFakeFleet(2, []byte(stockStats))
	lookupd := func(_ context.Context, _, target string, _ []byte, into any) error {
		if into == nil || strings.HasPrefix(target, "/mesh") {
			return nil
		}
		return json.Unmarshal([]byte(`{"producers":[{"broadcast_address":"10.0.0.2","http_port":4151,"tcp_port":4150}]}`), into)
	}
	nsqd := func(address string) Call {
		return caller{port: nodehttp.Port{Client: &http.Client{Transport: f}, URL: "http://" + address}}.call
	}
	a := New(Options{Outside: &Outside{Lookupd: lookupd, Nsqd: nsqd}, Timeout: 10 * time.Minute, Log: slog.New(slog.DiscardHandler)})
	for body, method := range map[string]string{"": "GET", `{"action":"pause"}`: "POST", `{"action":"empty"}`: "POST"} {
		if w := stockCall(a, AdminRole, method, "/api/topics/topic-a/c", body); w.Code != 200 || !strings.Contains(w.Body.String(), `"message":""`) {
			t.Errorf("%s %s answered %d %s", method, body, w.Code, w.Body)
		}
	}
	if posts := f.nodes[1].posts; len(posts) != 2 {
		t.Errorf("the node received %q", posts)
	}
}

func TestConfigIsLimitedToLoopbackAndAdmins(t *testing.T) {
	a := newFakeFleet(1, []byte(stockStats)).patientAdmin()
	for from, code := range map[string]int{"127.0.0.1:1": 200, "[::1]:1": 200, "10.0.0.9:1": 403} {
		req := httptest.NewRequest("GET", "/config/nsqlookupd_http_addresses", nil)
		req.RemoteAddr = from
		w := httptest.NewRecorder()
		a.Handler(http.NotFoundHandler()).ServeHTTP(w, req)
		if w.Code != code {
			t.Errorf("from %s: %d %s", from, w.Code, w.Body)
		}
	}
}
