package bench

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// countingServer accepts all requests and counts the lines of their bodies, at least one per request.
type countingServer struct {
	mu    sync.Mutex
	lines map[string]int
}

func startCountingServer(t *testing.T) (h *countingServer, flag string) {
	h = &countingServer{lines: map[string]int{}}
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return h, "--http-address=" + strings.TrimPrefix(server.URL, "http://")
}

func (h *countingServer) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lines[r.Method+" "+r.URL.String()] += max(1, strings.Count(string(body), "\n"))
}

func TestBenchPublishesOverHTTP(t *testing.T) {
	for name, c := range map[string]struct {
		flags    []string
		path     string
		messages int
	}{
		"one in a request": {[]string{"--count=100", "--conns=3"}, "POST /pub?topic=t", 100},
		"lines":            {[]string{"--count=100", "--conns=3", "--batch=30"}, "POST /mpub?topic=t", 120},
	} {
		t.Run(name, func(t *testing.T) {
			h, at := startCountingServer(t)
			f := figuresOf(t, append([]string{"httppub", at, "--topic=t", "--seconds=60"}, c.flags...)...)
			want := map[string]int{"POST /topic/create?topic=t": 1, "POST /channel/create?topic=t&channel=c1": 1, c.path: c.messages}
			if f["messages"] != float64(c.messages) || !maps.Equal(h.lines, want) {
				t.Errorf("%v messages; the server got %v, want %v", f["messages"], h.lines, want)
			}
		})
	}
}

func TestBenchCreatesTopics(t *testing.T) {
	h, at := startCountingServer(t)
	f := figuresOf(t, "create", at, "--topics=20", "--channels=2", "--conns=4", "--topic=x")
	if f["topics"] != 20 || len(h.lines) != 60 || h.lines["POST /channel/create?topic=x20&channel=c2"] != 1 || f["requests_per_second"] <= 0 {
		t.Errorf("%v, and the server got %d different requests", f, len(h.lines))
	}
}

func TestBenchStopsOnHTTPError(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"message":"NO_QUORUM"}`, http.StatusServiceUnavailable)
	}))
	defer server.Close()
	for _, scenario := range []string{"httppub", "create"} {
		status, _, errOut := benchmark(t.Context(), scenario, "--http-address="+strings.TrimPrefix(server.URL, "http://"))
		if status != cli.ExitFault || !strings.Contains(errOut, "503") || !strings.Contains(errOut, "NO_QUORUM") {
			t.Errorf("%s: exit status %d, %s", scenario, status, errOut)
		}
	}
}
