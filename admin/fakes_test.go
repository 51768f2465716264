package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// fakeNode is an nsqd that answers /stats, or hangs.
type fakeNode struct {
	name, status string
	stats        []byte
	slow         time.Duration
	hangs        bool
	sidecar      bool
	outdated     bool
	draining     bool
	asked        int // for all topics
	generation   uint64
	cleanRestart bool
	posts        []string
	stock        bool           // a stock nsqd has registered with its address
	fails        map[string]int // the status of its answer, by path
	vitals       *api.Vitals    // instead of those of the fleet
	answers      map[string]any // by path, instead of those of the fleet
}

// fakeFleet is a mesh of fakes, the first of which is the node that answers.
type fakeFleet struct {
	addressless []api.Member // further members, which only /mesh lists

	mu    sync.Mutex
	nodes []*fakeNode
	lost  bool      // the catalog has no quorum
	raft  *api.Raft // nil without a catalog group
	known []string  // topics that lookups list, beside known-only

	channels []string // that lookups list for every topic

	answers map[string]any // of all nodes, by path
}

func (f *fakeFleet) address(i int) string { return fmt.Sprintf("10.0.0.%d:4151", i+1) }

// newFakeFleet returns n nodes with the same topics.
func newFakeFleet(n int, stats []byte) *fakeFleet {
	f := &fakeFleet{}
	for i := range n {
		f.nodes = append(f.nodes, &fakeNode{name: fmt.Sprintf("n%d", i+1), status: "alive", stats: stats})
	}
	return f
}

// fakeStats returns a /stats response with the given number of topics, each with two channels.
func fakeStats(topics int) []byte {
	var s struct {
		Version   string      `json:"version"`
		Health    string      `json:"health"`
		StartTime int64       `json:"start_time"`
		Topics    []api.Topic `json:"topics"`
	}
	s.Version, s.Health, s.StartTime = "1.3.0", "OK", 1
	for i := range topics {
		t := api.Topic{Name: fmt.Sprintf("topic-%04d", i), Depth: 1, MessageCount: int64(i), MessageBytes: 10}
		for _, c := range []string{"archive", "metrics"} {
			t.Channels = append(t.Channels, api.Channel{Name: c, Depth: int64(i % 7), InFlight: 2, MessageCount: int64(i), ClientCount: 1})
		}
		s.Topics = append(s.Topics, t)
	}
	b, err := json.Marshal(s)
	if err != nil {
		panic(err)
	}
	return b
}

// admin returns an Admin for the first node, which calls the others in memory.
func (f *fakeFleet) admin() *Admin {
	a := New(Options{
		Name: "n1", Address: f.address(0), Log: slog.New(slog.DiscardHandler),
		Nsqd: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			resp, err := f.answer(f.nodes[0], req)
			if err != nil {
				panic(err)
			}
			w.WriteHeader(resp.StatusCode)
			_, _ = io.Copy(w, resp.Body)
		}),
		Lookupd: http.HandlerFunc(f.lookup),
	})
	a.http = &http.Client{Transport: f}
	return a
}

// patientAdmin returns an Admin with a long timeout, for real-time tests on a busy machine.
func (f *fakeFleet) patientAdmin() *Admin {
	a := f.admin()
	a.Timeout = 10 * time.Minute
	a.cache.timeout = a.Timeout
	return a
}

// RoundTrip answers for the node that a request goes to.
func (f *fakeFleet) RoundTrip(req *http.Request) (*http.Response, error) {
	for i, n := range f.nodes {
		if req.URL.Host == f.address(i) {
			return f.answer(n, req)
		}
	}
	return nil, fmt.Errorf("no such host as %s", req.URL.Host)
}

func (f *fakeFleet) answer(n *fakeNode, req *http.Request) (*http.Response, error) {
	f.mu.Lock()
	slow, hangs, other := n.slow, n.hangs, f.answers[req.URL.Path]
	if own := n.answers[req.URL.Path]; own != nil {
		other = own
	}
	if req.URL.Path == vitalTarget && n.vitals != nil {
		other = n.vitals
	}
	if strings.HasPrefix(req.URL.RequestURI(), statsTarget) {
		n.asked++
	}
	if req.Method == "POST" {
		n.posts = append(n.posts, req.URL.RequestURI())
	}
	f.mu.Unlock()
	if hangs {
		<-req.Context().Done()
		return nil, req.Context().Err()
	}
	time.Sleep(slow)
	if status := n.fails[req.URL.Path]; status != 0 {
		return newResponse(status, nil), nil
	}
	if req.Method == "POST" && other == nil {
		return newResponse(200, nil), nil
	}
	if other != nil {
		body, err := json.Marshal(other)
		return newResponse(200, body), err
	}
	if req.URL.Path != "/stats" {
		return newResponse(404, []byte(`{"message":"NOT_FOUND"}`)), nil
	}
	return newResponse(200, n.stats), nil
}

func newResponse(status int, body []byte) *http.Response {
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(body)), ContentLength: int64(len(body))}
}

// lookup serves the local lookupd API.
func (f *fakeFleet) lookup(w http.ResponseWriter, req *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.lost && req.Method == "POST" {
		writeError(w, &apiError{http.StatusServiceUnavailable, "NO_QUORUM: no quorum"})
		return
	}
	switch req.URL.Path {
	case "/messages/find":
		if found := f.answers[req.URL.Path]; found != nil {
			_ = json.NewEncoder(w).Encode(found)
		}
	case "/mesh":
		view := MeshView{}
		for i, n := range f.nodes {
			view.Members = append(view.Members, api.Member{
				ID: "id-" + n.name, Name: n.name, Status: n.status, Self: i == 0, StatusForMs: 5000,
				BroadcastAddress: fmt.Sprintf("10.0.0.%d", i+1), HTTPPort: 4151, TCPPort: 4150, LookupHTTPPort: 4161, Version: "1.3.0", Hostname: n.name + ".example", Generation: n.generation,
				CleanRestart: n.cleanRestart, Outdated: n.outdated, Sidecar: n.sidecar, Draining: n.draining,
			})
		}
		view.Members = append(view.Members, f.addressless...)
		view.Raft = f.raft
		writeJSON(w, 200, view)
	case "/nodes":
		producers := []api.Producer{}
		for i, n := range f.nodes {
			var s statsAnswer
			if err := json.Unmarshal(n.stats, &s); err != nil || (n.status != "alive" && !n.stock) {
				continue
			}
			p := api.Producer{BroadcastAddress: fmt.Sprintf("10.0.0.%d", i+1), HTTPPort: 4151, TCPPort: 4150, Hostname: n.name + ".example", RemoteAddress: "r:1", Version: "1.3.0"}
			for _, t := range s.Topics {
				p.Topics, p.Tombstones = append(p.Topics, t.Name), append(p.Tombstones, false)
			}
			producers = append(producers, p)
		}
		writeJSON(w, 200, map[string]any{"producers": producers})
	case "/lookup":
		if topic := req.URL.Query().Get("topic"); !strings.HasPrefix(topic, "topic-") && topic != "known-only" && !slices.Contains(f.known, topic) {
			writeError(w, errNoTopic)
			return
		}
		writeJSON(w, 200, api.Lookup{})
	case "/topics":
		writeJSON(w, 200, map[string]any{"topics": slices.Sorted(slices.Values(append([]string{"known-only"}, f.known...)))})
	case "/channels":
		writeJSON(w, 200, map[string]any{"channels": f.channels})
	default:
		w.WriteHeader(200)
	}
}

func (f *fakeFleet) set(i int, change func(*fakeNode)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f.nodes[i])
}

func (f *fakeFleet) askedOf(i int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nodes[i].asked
}

// listed returns the names and the total of a list, or the status of an error.
func listed(t *testing.T, w *httptest.ResponseRecorder) string {
	t.Helper()
	if w.Code != http.StatusOK {
		return strconv.Itoa(w.Code)
	}
	var answer struct {
		Topics, Channels, Nodes []struct{ Name string }
		Total                   int
	}
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, row := range slices.Concat(answer.Topics, answer.Channels, answer.Nodes) {
		names = append(names, row.Name)
	}
	return fmt.Sprintf("%s of %d", strings.Join(names, ","), answer.Total)
}
