// Package browser tests the admin pages of real nodes in Chromium.
package browser

import (
	"encoding/json"
	"flag"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// patience limits every wait that should be short.
const patience = 55 * time.Second

// program is the nsqmesh of this checkout.
var program string

func TestMain(m *testing.M) {
	flag.Parse()
	testkit.DisableResultCache()
	dir, err := os.MkdirTemp("", "nsqmesh")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	program = filepath.Join(dir, "nsqmesh")
	if out, err := exec.Command("go", "build", "-C", "../../..", "-o", program, "./cmd/nsqmesh").CombinedOutput(); err != nil {
		log.Fatalf("build nsqmesh: %v\n%s", err, out)
	}
	m.Run()
}

// process is a node in a process of its own, so that a test can kill it.
type process struct {
	testkit.Process
	t    testing.TB
	addr struct {
		TCP, HTTP, Gossip string
		LookupHTTP        string `json:"lookup_http"`
		AdminHTTP         string `json:"admin_http"`
	}
}

// startNode starts a node on loopback, on any ports, and waits until it is ready. It is stopped with the test.
func startNode(t testing.TB, flags ...string) *process {
	t.Helper()
	dir := t.TempDir()
	serve := []string{"serve", "--data-path=" + dir, "--broadcast-address=127.0.0.1", "--stop-grace=0"}
	p := &process{t: t}
	p.Launch(t, exec.Command(program, slices.Concat(serve, testkit.AnyPorts, flags)...))
	t.Cleanup(p.End)
	p.AwaitAddresses(dir, &p.addr)
	return p
}

// addUser adds a user with a role or grants to a users file.
// addUser returns the output of the command, which with --token is the token.
func addUser(t testing.TB, file, name, password string, rights ...string) string {
	t.Helper()
	cmd := exec.Command(program, append([]string{"user", "create", "--file=" + file, name}, rights...)...)
	cmd.Stdin = strings.NewReader(password + "\n")
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("add a user: %v", err)
	}
	return strings.TrimSpace(string(out))
}

func (p *process) nsqd(path string) string    { return "http://" + p.addr.HTTP + path }
func (p *process) lookupd(path string) string { return "http://" + p.addr.LookupHTTP + path }

// topic returns the zero value if the node does not have the topic.
func (p *process) topic(name string) api.Topic {
	p.t.Helper()
	var stats api.Stats
	if err := json.Unmarshal([]byte(get(p.t, p.nsqd("/stats?format=json&topic="+name))), &stats); err != nil {
		p.t.Fatal(err)
	}
	if len(stats.Topics) == 0 {
		return api.Topic{}
	}
	return stats.Topics[0]
}

// channel returns the zero value if the node does not have the channel.
func (p *process) channel(topic, name string) api.Channel {
	p.t.Helper()
	all := p.topic(topic).Channels
	if i := slices.IndexFunc(all, func(c api.Channel) bool { return c.Name == name }); i >= 0 {
		return all[i]
	}
	return api.Channel{}
}

// countListed returns the number of nodes in an answer of the node's lookup.
func (p *process) countListed(path string) int {
	p.t.Helper()
	return strings.Count(get(p.t, p.lookupd(path)), `"tcp_port"`)
}

// awaitChannel waits until the node's lookup knows a channel. Until then its page is a 404, which the browser logs as an error.
func (p *process) awaitChannel(topic, name string) {
	p.t.Helper()
	testkit.Wait(p.t, "the lookup to know "+name, func() bool { return strings.Contains(get(p.t, p.lookupd("/channels?topic="+topic)), `"`+name+`"`) })
}

func get(t testing.TB, address string) string {
	t.Helper()
	return request(t, http.MethodGet, address, "")
}

func post(t testing.TB, address, body string) {
	t.Helper()
	request(t, http.MethodPost, address, body)
}

func request(t testing.TB, method, address, body string) string {
	t.Helper()
	req, _ := http.NewRequest(method, address, strings.NewReader(body))
	return answerTo(t, req)
}

func answerTo(t testing.TB, req *http.Request) string {
	t.Helper()
	resp, err := (&http.Client{Timeout: patience}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s %s %v", req.Method, req.URL, resp.Status, answer, err)
	}
	return string(answer)
}
