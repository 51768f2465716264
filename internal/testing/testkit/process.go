package testkit

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// AnyPorts are the flags that make a node listen on loopback, on ports that the system chooses.
var AnyPorts = []string{
	"--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--https-address=127.0.0.1:0",
	"--lookup-tcp-address=127.0.0.1:0", "--lookup-http-address=127.0.0.1:0", "--admin-http-address=127.0.0.1:0",
	"--gossip-address=127.0.0.1:0", "--cluster-address=127.0.0.1:0",
}

// Process runs a node or another daemon in a process of its own, so that a test can kill it. The zero value is ready for Launch.
type Process struct {
	Cmd *exec.Cmd // of the last Launch
	Log Log       // of all runs

	t      testing.TB
	exited chan struct{}
}

// Launch starts a command, whose output goes to Log unless it has a Stdout. It may be called again when the process has exited. The test
// calls End in a cleanup.
func (p *Process) Launch(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	// The race detector would wait a second at every exit.
	cmd.Env = append(cmd.Environ(), "GORACE=atexit_sleep_ms=0 halt_on_error=1")
	cmd.SysProcAttr = DiesWithParent()
	if cmd.Stdout == nil {
		cmd.Stdout, cmd.Stderr = &p.Log, &p.Log
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	p.t, p.Cmd, p.exited = t, cmd, exited
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
}

// DiesWithParent returns attributes that kill a process when the test binary dies, on systems that support it.
func DiesWithParent() *syscall.SysProcAttr {
	attr := new(syscall.SysProcAttr)
	if linux := reflect.ValueOf(attr).Elem().FieldByName("Pdeathsig"); linux.IsValid() {
		linux.SetInt(int64(syscall.SIGKILL))
	}
	return attr
}

// AwaitAddresses waits until the node on a data directory is ready, and decodes its address file into addresses.
func (p *Process) AwaitAddresses(dataPath string, addresses any) {
	p.t.Helper()
	Wait(p.t, "a node that is ready", func() bool {
		b, err := os.ReadFile(filepath.Join(dataPath, "nsqmesh.addr"))
		if !p.Running() {
			p.t.Fatalf("the node ended before it was ready: %v", p.Cmd.ProcessState)
		}
		return err == nil && json.Unmarshal(b, addresses) == nil
	})
}

// Running reports whether the process was launched and has not exited.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return p.Cmd != nil
	}
}

// Signal sends a signal.
func (p *Process) Signal(s os.Signal) {
	p.t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		p.t.Errorf("signal %v: %v", s, err)
	}
}

// Kill sends SIGKILL and waits for the process to exit.
func (p *Process) Kill() {
	p.t.Helper()
	p.Signal(syscall.SIGKILL)
	p.Await()
}

// Await waits for the process to exit.
func (p *Process) Await() {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(Patience):
		p.t.Fatal("timed out waiting for the process to exit")
	}
}

// End stops the process if it still runs. It fails the test if any run has crashed, and shows the log if the test has failed.
func (p *Process) End() {
	if p.Cmd == nil {
		return
	}
	_ = p.Cmd.Process.Signal(syscall.SIGTERM) // it may have exited
	select {
	case <-p.exited:
	case <-time.After(Patience):
		_ = p.Cmd.Process.Kill()
		p.t.Error("the process did not end on SIGTERM")
		<-p.exited
	}
	text := p.Log.String()
	if showsCrash([]byte(text)) {
		p.t.Error("the process crashed or has a data race")
	}
	if p.t.Failed() {
		p.t.Logf("%v said:\n%s", p.Cmd, text)
	}
}

func showsCrash(text []byte) bool {
	return bytes.Contains(text, []byte("DATA RACE")) || bytes.Contains(text, []byte("panic"))
}

// Log keeps the end of what a process writes, and more of it when it says why it crashed.
type Log struct {
	mu   sync.Mutex
	text []byte
}

const keptLog = 16 << 10

// Write appends to the log, and discards old output to bound its size, unless that shows a crash.
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, b...)
	if extra := len(l.text) - keptLog; extra > keptLog && !showsCrash(l.text) {
		l.text = slices.Delete(l.text, 0, extra)
	}
	return len(b), nil
}

func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text)
}
