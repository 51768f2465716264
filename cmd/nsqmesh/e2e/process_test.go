package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/ports"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/node/testkit"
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
	out, err := exec.Command("go", "build", "-race="+strconv.FormatBool(raceDetector()), "-o", program, "..").CombinedOutput()
	if err != nil {
		log.Fatalf("build nsqmesh: %v\n%s", err, out)
	}
	_ = os.Setenv(binaryVariable, program) // for tests that run themselves in another network
	status := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(status)
}

// diesWithParent returns attributes that kill a process when the test binary dies, on systems that support it.
func diesWithParent() *syscall.SysProcAttr {
	attr := new(syscall.SysProcAttr)
	if linux := reflect.ValueOf(attr).Elem().FieldByName("Pdeathsig"); linux.IsValid() {
		linux.SetInt(int64(syscall.SIGKILL))
	}
	return attr
}

// nsqmesh runs a command to its end.
func nsqmesh(input string, args ...string) (status int, out, errOut string) {
	var o, e bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = strings.NewReader(input), &o, &e, diesWithParent()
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
	t       testing.TB
	program string // empty is nsqmesh
	dir     string
	flags   []string
	within  []string // a command that runs the node, such as "ip netns exec"
	output  *os.File // takes the place of log
	log     processLog
	addr    server.Addresses // where it listens since its last start

	cmd    *exec.Cmd
	exited chan struct{} // closed when the process is gone
}

var (
	onlyLong  = flag.Bool("only-long", false, "leave out the tests that also run with -short")
	longTests sync.Map // by name
)

// long marks a test that takes more than a few seconds, and runs it beside others. make test leaves it out.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	longTests.Store(t.Name(), true)
	t.Parallel()
}

// newNode prepares a node on loopback, on any ports unless flags say which. It is stopped with the test.
func newNode(t testing.TB, dir string, flags ...string) *process {
	t.Helper()
	test, _, _ := strings.Cut(t.Name(), "/")
	if _, is := longTests.Load(test); *onlyLong && !is {
		t.Skip("make test runs it")
	}
	p := &process{t: t, dir: dir, flags: slices.Concat(
		[]string{"serve", "--data-path=" + dir, "--broadcast-address=127.0.0.1", "--stop-grace=200ms"}, anyPorts, flags)}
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
	testkit.Wait(p.t, "a node that is ready", func() bool {
		b, err := os.ReadFile(filepath.Join(p.dir, server.AddressFile))
		if !p.running() {
			p.t.Fatalf("the node ended before it was ready: %v", p.cmd.ProcessState)
		}
		p.addr = server.Addresses{}
		return err == nil && json.Unmarshal(b, &p.addr) == nil
	})
}

func (p *process) launch(more []string) {
	p.t.Helper()
	command := slices.Concat(p.within, []string{cmp.Or(p.program, program)}, p.flags, more)
	p.cmd = exec.Command(command[0], command[1:]...)
	// The race detector would wait a second at every exit.
	p.cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0 halt_on_error=1")
	p.cmd.Stdout, p.cmd.Stderr = &p.log, &p.log
	if p.output != nil {
		p.cmd.Stdout, p.cmd.Stderr = p.output, p.output
	}
	p.cmd.SysProcAttr = diesWithParent()
	if err := p.cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.exited = make(chan struct{})
	go func(cmd *exec.Cmd, exited chan struct{}) {
		_ = cmd.Wait()
		close(exited)
	}(p.cmd, p.exited)
}

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// kill sends SIGKILL and waits for the node to exit.
func (p *process) kill() {
	p.t.Helper()
	p.signal(syscall.SIGKILL)
	p.await()
}

func (p *process) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Errorf("signal %v: %v", s, err)
	}
}

// hang sends SIGSTOP and waits until all threads have stopped, which takes a while on a busy machine.
func (p *process) hang() {
	p.t.Helper()
	p.signal(syscall.SIGSTOP)
	var status syscall.WaitStatus
	_, err := syscall.Wait4(p.cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	for errors.Is(err, syscall.EINTR) {
		_, err = syscall.Wait4(p.cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	}
	if err != nil || !status.Stopped() {
		p.t.Fatalf("the node does not stand still: %v, %v", status, err)
	}
}

// stop sends SIGTERM, checks that the node exits cleanly, and returns how long that took.
func (p *process) stop() time.Duration {
	p.t.Helper()
	begin := time.Now()
	p.signal(syscall.SIGTERM)
	p.await()
	if !p.cmd.ProcessState.Success() {
		p.t.Errorf("a stopped node ended with %v", p.cmd.ProcessState)
	}
	if _, err := os.Stat(filepath.Join(p.dir, server.AddressFile)); err == nil {
		p.t.Errorf("a stopped node left %s behind", server.AddressFile)
	}
	return time.Since(begin)
}

func (p *process) await() {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(patience):
		p.t.Fatal("timed out waiting for the node to exit")
	}
}

// anyPorts let the system choose.
var anyPorts = []string{
	"--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--https-address=127.0.0.1:0",
	"--lookup-tcp-address=127.0.0.1:0", "--lookup-http-address=127.0.0.1:0", "--admin-http-address=127.0.0.1:0",
	"--gossip-address=127.0.0.1:0", "--cluster-address=127.0.0.1:0",
}

// fixedPorts returns flags with reserved ports, for a node that must restart on the same addresses.
func fixedPorts(t testing.TB) (flags []string) {
	t.Helper()
	for _, listener := range []string{"tcp", "http", "lookup-tcp", "lookup-http", "gossip", "cluster"} {
		flags = append(flags, fmt.Sprintf("--%s-address=127.0.0.1:%d", listener, freePort(t)))
	}
	return flags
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

// end stops the node if it still runs, and prints its log if the test failed.
func (p *process) end() {
	if p.cmd == nil || p.cmd.Process == nil {
		return
	}
	if p.running() {
		if p.t.Failed() {
			_, view := request("GET", p.lookupd("/mesh"), nil)
			p.t.Logf("the node in %s sees this mesh:\n%s", p.dir, view)
		}
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
	}
	select {
	case <-p.exited:
	case <-time.After(patience):
		_ = p.cmd.Process.Kill()
		p.t.Error("the node did not end on SIGTERM")
		<-p.exited
	}
	text := p.log.String()
	if strings.Contains(text, "DATA RACE") || strings.Contains(text, "panic:") {
		p.t.Error("the node crashed or has a data race")
	}
	if p.t.Failed() {
		p.t.Logf("the node in %s said:\n%s", p.dir, text)
	}
}

// processLog keeps the end of what a node writes, and more of it when it says why it crashed.
type processLog struct {
	mu   sync.Mutex
	text []byte
}

const keptLog = 16 << 10

func (l *processLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, b...)
	if extra := len(l.text) - keptLog; extra > keptLog && !bytes.Contains(l.text, []byte("DATA RACE")) && !bytes.Contains(l.text, []byte("panic:")) {
		l.text = slices.Delete(l.text, 0, extra)
	}
	return len(b), nil
}

func (l *processLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text)
}
