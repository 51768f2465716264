package servertest_test

import (
	"io"
	"net/http"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestMain(m *testing.M) {
	testkit.DisableResultCache() // the go command lists the imports
	m.Run()
}

// ask sends a request and returns the status and the body of the answer.
func ask(t *testing.T, method, address, path, body string) (int, string) {
	t.Helper()
	req, _ := http.NewRequest(method, "http://"+address+path, strings.NewReader(body))
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(answer)
}

func TestAMeshTakesReplicatedMessagesAtOnce(t *testing.T) {
	nodes := servertest.StartMesh(t, 3)
	for _, n := range nodes {
		if _, listed := ask(t, "GET", n.LookupHTTP, "/nodes", ""); strings.Count(listed, "tcp_port") != 3 {
			t.Errorf("a node lists %s", listed)
		}
	}
	if status, answer := ask(t, "POST", nodes[0].HTTP, "/policy/set?pattern=orders", `{"replicas":3}`); status != http.StatusOK {
		t.Fatal(answer)
	}
	if status, answer := ask(t, "POST", nodes[0].HTTP, "/pub?topic=orders", "x"); status != http.StatusOK {
		t.Error(answer)
	}
}

func TestARestartKeepsMessagesAndAddresses(t *testing.T) {
	n := servertest.Start(t)
	before := n.Addresses
	ask(t, "POST", n.HTTP, "/pub?topic=t", "x")
	n.Restart()
	if _, stats := ask(t, "GET", before.HTTP, "/stats?format=json", ""); !strings.Contains(stats, `"depth":1`) || n.Addresses != before {
		t.Errorf("addresses %v became %v; statistics: %s", before, n.Addresses, stats)
	}
}

func TestAnEmbeddedNodeLeavesTheGarbageCollectorAlone(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	defer runtime.KeepAlive(make([]byte, 100<<20)) // a node that tunes does so only with a large heap
	runtime.GC()
	n := servertest.Start(t, func(o *server.Options) { o.MemQueueSize = 1 })
	ask(t, "POST", n.HTTP, "/mpub?topic=t", "1\n2\n3\n")
	time.Sleep(1500 * time.Millisecond) // it would do so after a second
	n.Stop()
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	if metrics.Read(percent); percent[0].Value.Uint64() != 400 {
		t.Errorf("GOGC was 400 and is %d", percent[0].Value.Uint64())
	}
}

// These packages add handlers to http.DefaultServeMux when they are imported.
func TestAnEmbeddedNodeLeavesTheDefaultMuxAlone(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"expvar", "net/http/pprof", "golang.org/x/net/trace"} {
		if slices.Contains(strings.Fields(string(out)), name) {
			t.Errorf("a program that embeds a node imports %s", name)
		}
	}
}

func TestAnEmbeddedNodeServesNothingOfItsHost(t *testing.T) {
	defer func(old *http.ServeMux) { http.DefaultServeMux = old }(http.DefaultServeMux)
	http.DefaultServeMux = http.NewServeMux()
	http.HandleFunc("/", func(http.ResponseWriter, *http.Request) {})
	n := servertest.Start(t)
	defer n.Stop()
	if status, _ := ask(t, "GET", n.HTTP, "/debug/pprof/cmdline", ""); status != http.StatusNotFound {
		t.Errorf("got status %d, want 404", status)
	}
}
