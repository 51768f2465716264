package e2e

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/testing/ports"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// program is nsqmesh, built with the race detector if the tests are. The variable names one that is already there.
var program = os.Getenv(binaryVariable)

const (
	binaryVariable = "NSQMESH_TEST_BINARY"
	// patience limits every wait that should be short. It is below the default message timeout, which would hide a loss.
	patience = 55 * time.Second
)

func TestMain(m *testing.M) {
	flag.Parse()
	testkit.DisableResultCache()
	testkit.Patience = patience
	if parallel := flag.Lookup("test.parallel"); parallel.Value.String() == parallel.DefValue {
		_ = parallel.Value.Set("8") // tests mostly wait for nodes
	}
	if program != "" {
		os.Exit(m.Run())
	}
	dir, err := os.MkdirTemp("", "nsqmesh")
	if err != nil {
		log.Fatal(err)
	}
	program = filepath.Join(dir, "nsqmesh")
	out, err := exec.Command("go", "build", "-race="+strconv.FormatBool(raceDetector()), "-o", program, "../../../cmd/nsqmesh").CombinedOutput()
	if err != nil {
		log.Fatalf("build nsqmesh: %v\n%s", err, out)
	}
	_ = os.Setenv(binaryVariable, program) // for tests that run themselves in another network
	status := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(status)
}

// nsqmesh runs a command to its end.
func nsqmesh(input string, args ...string) (status int, out, errOut string) {
	var o, e bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = strings.NewReader(input), &o, &e, testkit.DiesWithParent()
	_ = cmd.Run()
	return cmd.ProcessState.ExitCode(), o.String(), e.String()
}

func tempFile(t testing.TB, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// process is a node in a process of its own.
type process struct {
	testkit.Process
	t       testing.TB
	program string // empty is nsqmesh
	dir     string
	flags   []string
	within  []string         // a command that runs the node, such as "ip netns exec"
	output  *os.File         // takes the place of Log
	addr    server.Addresses // where it listens since its last start

	choosesPorts bool // port 0 is left to the node
}

// long marks a test that takes more than a few seconds, and runs it beside others. make race and make repeat leave it out.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	t.Parallel()
}

// newNode prepares a node on loopback, on any ports unless flags say which. It is stopped with the test.
func newNode(t testing.TB, dir string, flags ...string) *process {
	t.Helper()
	p := &process{t: t, dir: dir, flags: slices.Concat(
		[]string{"serve", "--data-path=" + dir, "--broadcast-address=127.0.0.1", "--stop-grace=200ms"}, testkit.AnyPorts, flags)}
	t.Cleanup(p.end)
	return p
}

// startNode starts a node and waits until it is ready.
func startNode(t testing.TB, dir string, flags ...string) *process {
	t.Helper()
	p := newNode(t, dir, flags...)
	p.start()
	return p
}

// start runs the node with its flags and more, and waits until it is ready. Of repeated flags the last wins.
func (p *process) start(more ...string) {
	p.t.Helper()
	_ = os.Remove(filepath.Join(p.dir, server.AddressFile)) // that of a killed node
	p.launch(more)
	p.awaitReady()
}

func (p *process) awaitReady() {
	p.t.Helper()
	p.addr = server.Addresses{}
	p.AwaitAddresses(p.dir, &p.addr)
}

func (p *process) launch(more []string) {
	p.t.Helper()
	command := slices.Concat(p.within, []string{cmp.Or(p.program, program)}, p.flags, more)
	if !p.choosesPorts {
		reservePorts(p.t, command)
	}
	cmd := exec.Command(command[0], command[1:]...)
	if p.output != nil {
		cmd.Stdout, cmd.Stderr = p.output, p.output
	}
	p.Launch(p.t, cmd)
}

// hang sends SIGSTOP and waits until all threads have stopped, which takes a while on a busy machine.
func (p *process) hang() {
	p.t.Helper()
	p.Signal(syscall.SIGSTOP)
	var status syscall.WaitStatus
	_, err := syscall.Wait4(p.Cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	for errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(p.Cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	}
	if err != nil || !status.Stopped() {
		p.t.Fatalf("the node does not stand still: %v, %v", status, err)
	}
}

// stop sends SIGTERM, checks that the node exits cleanly, and returns how long that took.
func (p *process) stop() time.Duration {
	p.t.Helper()
	begin := time.Now()
	p.Signal(syscall.SIGTERM)
	p.Await()
	if !p.Cmd.ProcessState.Success() {
		p.t.Errorf("a stopped node ended with %v", p.Cmd.ProcessState)
	}
	if _, err := os.Stat(filepath.Join(p.dir, server.AddressFile)); err == nil {
		p.t.Errorf("a stopped node left %s behind", server.AddressFile)
	}
	return time.Since(begin)
}

// fixedPorts returns flags with reserved ports, for a node that must restart on the same addresses.
func fixedPorts(t testing.TB) (flags []string) {
	t.Helper()
	for _, listener := range []string{"tcp", "http", "lookup-tcp", "lookup-http", "gossip", "cluster"} {
		flags = append(flags, fmt.Sprintf("--%s-address=127.0.0.1:%d", listener, freePort(t)))
	}
	return flags
}

// reservePorts replaces port 0 in a node's flags. Peers and clients keep calling a node that has ended. If the node of
// another test got one of its ports, that node would be drawn into this mesh, or lose its messages to these consumers.
func reservePorts(t testing.TB, flags []string) {
	t.Helper()
	for i, f := range flags {
		if slices.Contains(testkit.AnyPorts, f) {
			flags[i] = strings.TrimSuffix(f, "0") + strconv.Itoa(freePort(t))
		}
	}
}

// freePort returns a port that nobody else gets before the test ends, while its node is away.
func freePort(t testing.TB) int {
	t.Helper()
	port, release, err := ports.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return port
}

// end stops the node if it still runs. If the test failed, it shows the node's log and its view of the mesh.
func (p *process) end() {
	if p.Running() && p.t.Failed() {
		_, view := request("GET", p.lookupd("/mesh"), nil)
		p.t.Logf("the node in %s sees this mesh:\n%s", p.dir, view)
	}
	p.End()
}
