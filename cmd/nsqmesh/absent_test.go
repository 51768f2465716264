package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// absentMesh has the nodes a and b, and the member x that goes away.
type absentMesh struct {
	operator
	x       *servertest.Node
	sidecar bool
}

func TestRestartsChangeNoAnswerAboutAnAbsentMember(t *testing.T) {
	if testing.Short() {
		t.Skip("it restarts many meshes")
	}
	t.Parallel()
	// Each row lists the commands that fail, whether status has a finding about x, the flags of an action's result, and the alert.
	for name, row := range map[string]struct {
		sidecar, empty bool
		steps, want    string
		idleGoes       bool
	}{
		"alive":                     {want: "ok", idleGoes: true},
		"replaced under its name":   {steps: "crash x", want: "ok", idleGoes: true},
		"drained":                   {steps: "drain", want: "expect3 ok", idleGoes: true},
		"forgotten":                 {steps: "crash forget", want: "expect3 ok", idleGoes: true},
		"stopped empty":             {empty: true, steps: "stop", want: "expect3 ok"},
		"stopped":                   {steps: "stop", want: "expect3 strict backup named ok partial stopped"},
		"dead":                      {steps: "crash", want: "check expect3 strict status lag list backup empty named partial dead"},
		"dead, with a successor":    {steps: "crash y", want: "check strict status lag list backup empty named partial dead"},
		"sidecar, stopped empty":    {sidecar: true, empty: true, steps: "stop", want: "expect3 ok", idleGoes: true},
		"sidecar, stopped":          {sidecar: true, steps: "stop", want: "expect3 named ok partial stopped"},
		"sidecar, dead and empty":   {sidecar: true, empty: true, steps: "crash", want: "expect3 empty named partial dead"},
		"sidecar, dead":             {sidecar: true, steps: "crash", want: "expect3 status lag list empty named partial dead"},
		"empty sidecar's successor": {sidecar: true, empty: true, steps: "crash y", want: "empty named partial dead"},
		"sidecar's successor":       {sidecar: true, steps: "crash y", want: "status lag list empty named partial dead"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startAbsentMesh(t, row.sidecar, row.empty)
			for step := range strings.FieldsSeq(row.steps) {
				m.perform(step)
			}
			for restarted := range 3 {
				for _, n := range m.nodes[:restarted] {
					n.Stop()
				}
				for _, n := range m.nodes[:restarted] {
					n.Restart()
				}
				m.post(0, "/channel/create?topic=news&channel=idle", "")
				testkit.Retry(t, func() error {
					if got := m.answers(); got != row.want {
						return fmt.Errorf("after a restart of %d nodes: got %q, want %q", restarted, got, row.want)
					}
					return nil
				})
				m.checkIdleChannel(row.idleGoes)
			}
		})
	}
}

func startAbsentMesh(t *testing.T, sidecar, empty bool) *absentMesh {
	m := &absentMesh{operator: operator{T: t}, sidecar: sidecar}
	add := func(name string) {
		m.nodes = append(m.nodes, servertest.Start(t, func(o *server.Options) {
			o.NodeName, o.Sidecar = name, sidecar && name == "x"
			m.dirs = append(m.dirs, o.DataPath)
			for _, n := range m.nodes {
				o.GossipSeeds = append(o.GossipSeeds, n.Gossip)
			}
		}))
	}
	add("a")
	add("b")
	add("x")
	m.x = m.nodes[2]
	m.await(0, "", "mesh", "--check", "--expect=3")
	m.setPolicy("jobs", "durability=fsync")
	m.setPolicy("news", "channel-idle-delete=1s")
	m.post(0, "/topic/create?topic=news", "")
	m.postToAll("/topic/create?topic=jobs")
	m.postToAll("/channel/create?topic=jobs&channel=c")
	if !empty {
		m.publish(2, "jobs", "job", 5)
	}
	for _, n := range m.nodes[:2] {
		testkit.Wait(t, "the counters of x at the others", func() bool {
			counters := m.get(n.HTTP, "/remembered?node="+m.x.HTTP)
			return strings.Contains(counters, "start_time") && (empty || strings.Contains(counters, `"jobs"`))
		})
	}
	m.await(0, "", "mesh", "--check", "--expect=3")
	return m
}

func (m *absentMesh) perform(step string) {
	switch step {
	case "stop":
		m.x.Stop()
	case "crash":
		m.x.Crash()
		for _, dir := range m.dirs[:2] { // no command has asked for these facts
			testkit.Wait(m, "the death in the members' file", func() bool {
				text, _ := os.ReadFile(filepath.Join(dir, "nsqmesh.members"))
				return strings.Contains(string(text), "seen_dead") && strings.Contains(string(text), "counted_at")
			})
		}
	case "drain":
		m.run("node", "drain", "--grace=0s", "x")
	case "forget":
		m.run("mesh", "forget", "x")
	default: // the name of an empty node that gets the address of x
		servertest.Start(m, func(o *server.Options) {
			o.NodeName, o.Sidecar, o.GossipSeeds = step, m.sidecar, []string{m.nodes[0].Gossip}
			o.TCPAddress, o.HTTPAddress = m.x.TCP, m.x.HTTP
		})
	}
}

// answers asks node a every question, and returns the results in the form of the table.
func (m *absentMesh) answers() string {
	var got []string
	for _, command := range [][]string{
		{"check", "mesh", "--check"},
		{"expect2", "mesh", "--check", "--expect=2"},
		{"expect3", "mesh", "--check", "--expect=3"},
		{"strict", "mesh", "--strict"},
		{"status", "status"},
		{"lag", "channel", "lag"},
		{"list", "topic", "list"},
		{"backup", "backup", "create", filepath.Join(m.TempDir(), "backup"), "--wait=1s"},
		{"empty", "channel", "empty", "jobs/c"},
	} {
		if status, _, _ := m.try(command[1:]...); status != 0 {
			got = append(got, command[0])
		}
	}
	const empty = `{"kind":"empty-channel","topic":"jobs","channel":"c"}`
	result := m.request(http.MethodPost, m.nodes[0].AdminHTTP, "/api/v1/actions", empty)
	var flags struct{ OK, Partial bool }
	if err := json.Unmarshal([]byte(result), &flags); err != nil {
		m.Fatalf("%s: %v", result, err)
	}
	metrics := m.get(m.nodes[0].HTTP, "/metrics")
	add := func(word string, applies bool) {
		if applies {
			got = append(got, word)
		}
	}
	_, status, _ := m.try("status")
	add("named", strings.Contains(status, "node x: "))
	add("ok", flags.OK)
	add("partial", flags.Partial)
	add("stopped", strings.Contains(metrics, "nsqmesh_mesh_stopped_member{"))
	add("dead", !strings.Contains(metrics, `nsqmesh_mesh_members{status="dead"} 0`))
	return strings.Join(got, " ")
}

func (m *absentMesh) checkIdleChannel(goes bool) {
	isGone := func() bool {
		return !strings.Contains(m.get(m.nodes[0].HTTP, "/stats?format=json&topic=news"), `"channel_name":"idle"`)
	}
	if goes {
		testkit.Wait(m, "the delete of the idle channel", isGone)
	} else if testkit.Poll(2*time.Second, 100*time.Millisecond, isGone) {
		m.Error("the idle channel was deleted without x")
	}
}

func (m *absentMesh) get(address, target string) string {
	return m.request(http.MethodGet, address, target, "")
}

func (m *absentMesh) request(method, address, target, body string) string {
	req, err := http.NewRequest(method, "http://"+address+target, strings.NewReader(body))
	if err != nil {
		m.Fatal(err)
	}
	req.Close = true // the node may restart before the next request
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		m.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		m.Fatal(err)
	}
	return string(text)
}

func TestLagIsIncompleteWithoutAMemberThatWasLostBeforeARestart(t *testing.T) {
	listing := admin.Listing{Nodes: []admin.NodeRow{{Name: "x", Status: "unknown"}}}
	listing.Missing = []admin.Missing{{Node: "x"}}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		var answer any = listing
		if strings.HasSuffix(req.URL.Path, "/entry") {
			answer = nodehttp.Entry{Port: nodehttp.LookupdPort}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer node.Close()
	if status, _, errOut := nsqmesh("channel", "lag", "--address="+node.URL); status == 0 || !strings.Contains(errOut, "incomplete: node x") {
		t.Errorf("got status %d and %s", status, errOut)
	}
}
