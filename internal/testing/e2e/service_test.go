package e2e

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests treat a node as a supervisor, a shell or a container does.

// makeRun starts the script of make run in a directory. The node takes any ports, which replace the usual ones in a URL.
func makeRun(t *testing.T, dir string) (log *testkit.Log, ports *strings.Replacer, kill func()) {
	t.Helper()
	script, err := filepath.Abs("../../../deploy/run-one")
	if err != nil {
		t.Fatal(err)
	}
	cmd, log := exec.Command(script, program), new(testkit.Log)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = dir, os.Environ(), testkit.DiesWithParent()
	cmd.Stdout, cmd.Stderr = log, log
	for _, flag := range testkit.AnyPorts {
		name, address, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		cmd.Env = append(cmd.Env, "NSQMESH_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+address)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	t.Cleanup(kill)
	var ready []string
	testkit.Wait(t, "a node that is ready", func() bool {
		ready = regexp.MustCompile(` http=(\S+) .* lookup-http=(\S+)`).FindStringSubmatch(log.String())
		return ready != nil
	})
	return log, strings.NewReplacer("127.0.0.1:4151", ready[1], "127.0.0.1:4161", ready[2]), kill
}

// make run starts a node and prints commands that show it at work. Their message outlasts a kill.
func TestMakeRunExampleWorks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	log, ports, kill := makeRun(t, dir)
	curl := regexp.MustCompile(`(?m)^ +curl (?:-d '(.+)' )?'(.+)'$`)
	answers := ""
	for _, command := range curl.FindAllStringSubmatch(log.String(), -1) {
		method := "GET"
		if command[1] != "" {
			method = "POST"
		}
		testkit.Wait(t, "an answer to"+command[0], func() bool { // a lookup knows a new topic a moment later
			status, answer := request(method, ports.Replace(command[2]), strings.NewReader(command[1]))
			if status == 200 {
				answers += answer
			}
			return status == 200
		})
	}
	if !strings.Contains(answers, "OK") || !strings.Contains(answers, "[test ") || !strings.Contains(answers, `"producers":[{`) {
		t.Errorf("the commands show %q in\n%s", answers, log.String())
	}
	kill()
	_, ports, _ = makeRun(t, dir)
	if _, stats := request("GET", ports.Replace("http://127.0.0.1:4151/stats?format=json"), strings.NewReader("")); !strings.Contains(stats, `"depth":1,`) {
		t.Errorf("after a kill the node has %s", stats)
	}
}

// Only a stop ends a node: not a reload without anything to reload, a closed terminal or a reader of the log that is gone.
func TestNodeSurvivesSIGHUPAndClosedLog(t *testing.T) {
	t.Parallel()
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p := newNode(t, t.TempDir())
	p.output = write
	p.launch(nil)
	write.Close()
	line := make([]byte, 1)
	if _, err := read.Read(line); err != nil { // its first line: from now on nothing may end it
		t.Fatal(err)
	}
	read.Close()
	p.Signal(syscall.SIGHUP)
	p.awaitReady()
	for range 3 {
		p.Signal(syscall.SIGHUP)
		post(t, p.nsqd("/topic/create?topic=orders"), "")
		post(t, p.nsqd("/topic/delete?topic=orders"), "") // both are logged
	}
	p.Signal(syscall.SIGTERM)
	for p.Running() {
		_ = p.Cmd.Process.Signal(syscall.SIGHUP)
		runtime.Gosched()
	}
	if !p.Cmd.ProcessState.Success() {
		t.Errorf("the node ended with %v", p.Cmd.ProcessState)
	}
}

func TestStopDuringStartupExitsCleanly(t *testing.T) {
	t.Parallel()
	p := newNode(t, t.TempDir(), "--gossip-seed=127.0.0.1:1")
	p.launch(nil)
	testkit.Wait(t, "the first line of the log", func() bool { return p.Log.String() != "" })
	p.stop()
}

// A killed node leaves its Unix sockets behind, and its supervisor starts it again.
func TestKilledNodeReusesItsUnixSocket(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "") // t.TempDir is too long for a socket on macOS
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "nsqd.sock")
	p := startNode(t, dir, "--tcp-address="+socket)
	p.Kill()
	p.start()
	other := newNode(t, t.TempDir(), "--tcp-address="+socket)
	other.launch(nil)
	other.Await()
	if other.Cmd.ProcessState.Success() || !strings.Contains(other.Log.String(), "address already in use") {
		t.Errorf("a second node on the socket ended with %v", other.Cmd.ProcessState)
	}
	first := testkit.Dial(t, socket)
	first.Send("SUB orders billing\n")
	if answer := first.Answer(); answer != "OK" {
		t.Errorf("the first node answered %q, want OK", answer)
	}
}

// Programs that start an nsqd on port 0 read from its log where it listens.
func TestLogShowsPortsLikeStockNsqd(t *testing.T) {
	t.Parallel()
	p := newNode(t, t.TempDir())
	p.choosesPorts = true
	p.start()
	for name, address := range map[string]string{"TCP": p.addr.TCP, "HTTP": p.addr.HTTP} {
		line := regexp.MustCompile(`(?m)^\[nsqd\] \S+ \S+ INFO: ` + name + `: listening on (\S+)$`)
		testkit.Wait(t, "the line for "+name+" "+address, func() bool {
			found := line.FindStringSubmatch(p.Log.String())
			return found != nil && found[1] == address
		})
	}
}

// inMemoryCgroup makes a control group with a limit in bytes, and returns what runs a command in it. It skips the test where it cannot.
func inMemoryCgroup(t *testing.T, limit int) (within []string) {
	parent, file := "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		parent, file = "/sys/fs/cgroup", "memory.max"
	}
	group, err := os.MkdirTemp(parent, "nsqmesh-test-")
	if err != nil {
		t.Skip("no control groups here: ", err)
	}
	t.Cleanup(func() { _ = os.Remove(group) })
	if err := os.WriteFile(filepath.Join(group, file), []byte(strconv.Itoa(limit)), 0o600); err != nil {
		t.Skip("no memory limits here: ", err)
	}
	return []string{"sh", "-c", `echo $$ > "$0"/cgroup.procs && exec "$@"`, group}
}

// The garbage collector and the queues stay within the memory of a container only if they know how much that is.
func TestMemoryLimitFollowsCgroup(t *testing.T) {
	const limit = 512 << 20
	within := inMemoryCgroup(t, limit)
	p := newNode(t, t.TempDir())
	p.within = within
	p.start()
	for name, least := range map[string]float64{"go_gc_gomemlimit_bytes": limit / 2, "nsqmesh_memory_budget_bytes": limit / 8} {
		metric := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindStringSubmatch(get(t, p.nsqd("/metrics")))
		if n, err := strconv.ParseFloat(metric[1], 64); err != nil || n < least || n >= 2*least {
			t.Errorf("got %s %s in a container of %d bytes, want at least %.0f and less than twice that", name, metric[1], limit, least)
		}
	}
	p.stop()
}

// A node says whether it should get messages, and why not; the command says the same.
func TestReadinessFailsOnUnwritableDisk(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir())
	if status, answer := request(http.MethodGet, node.nsqd("/health/ready"), nil); status != 200 || !strings.Contains(answer, `"ready"`) {
		t.Errorf("got %d %s", status, answer)
	}
	address := "--nsqd-http-address=" + node.addr.HTTP
	if status, out, errOut := runTool(t, node, "", "node", "health", address, "--wait=20s"); status != exitOK || out != "ready\n" {
		t.Errorf("ended with %d: %s %s", status, out, errOut)
	}
	probe := filepath.Join(node.dir, "nsqmesh.probe")
	if _, err := os.Stat(probe); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the probe is left: %v", err)
	}
	if err := os.MkdirAll(filepath.Join(probe, "in the way"), 0o700); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "a node that cannot write", func() bool {
		status, _ := request(http.MethodGet, node.nsqd("/health/ready"), nil)
		return status == http.StatusServiceUnavailable
	})
	status, _, errOut := runTool(t, node, "", "node", "health", address)
	if status != exitFault || !strings.Contains(errOut, "503 the disk: ") || !strings.Contains(errOut, "is a directory") {
		t.Errorf("got exit status %d, stderr: %s", status, errOut)
	}
	if status, out, errOut := runTool(t, node, "", "node", "health", address, "--live"); status != exitOK || out != "live\n" {
		t.Errorf("ended with %d: %s %s", status, out, errOut)
	}
	if status, answer := request(http.MethodGet, node.nsqd("/metrics"), nil); !strings.Contains(answer, "\nnsqmesh_ready 0\n") {
		t.Errorf("metrics do not say so: %d %.200s", status, answer)
	}
}

// A node's metrics show its own activity and the state of the mesh.
func TestMetricsCoverNodeAndMesh(t *testing.T) {
	t.Parallel()
	first := startNode(t, t.TempDir(), "--node-name=first")
	second := startNode(t, t.TempDir(), "--gossip-seed="+first.addr.Gossip, "--metrics-max-queues=2")
	post(t, second.nsqd("/topic/create?topic=orders"), "")
	post(t, second.nsqd("/channel/create?topic=orders&channel=billing"), "")
	for range 3 {
		post(t, second.nsqd("/pub?topic=orders"), "12345")
	}
	post(t, second.nsqd("/pub?topic=refunds"), "x")
	all := []string{
		`nsqmesh_topic_messages_total{topic="orders"} 3`, `nsqmesh_topic_message_bytes_total{topic="orders"} 15`,
		`nsqmesh_channel_depth_messages{channel="billing",topic="orders"} 3`, `nsqmesh_metrics_left_out{kind="topic"} 1`,
		"nsqmesh_depth_messages 4", "nsqmesh_ready 1", "nsqmesh_healthy 1", `nsqmesh_mesh_members{status="alive"} 2`,
		"nsqmesh_mesh_links 1", "nsqmesh_registry_documents 2", "go_goroutines ",
	}
	var missing string
	testkit.Wait(t, "all metrics", func() bool {
		_, answer := request(http.MethodGet, second.nsqd("/metrics"), nil)
		for _, missing = range all {
			if !strings.Contains(answer, "\n"+missing) {
				t.Logf("not yet: %s", missing)
				return false
			}
		}
		return true
	})
}
