package e2e

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
)

// toolProcess is a tool in a process of its own, which gets real signals.
type toolProcess struct {
	t        testing.TB
	cmd      *exec.Cmd
	in       io.WriteCloser
	out, err locked.Buffer
	exited   chan struct{}
}

// startTool starts a tool that finds the mesh through a node.
func startTool(t testing.TB, node *process, args ...string) *toolProcess {
	t.Helper()
	return startCommand(t, node, exec.Command(program, args...))
}

func startCommand(t testing.TB, node *process, cmd *exec.Cmd) *toolProcess {
	t.Helper()
	p := &toolProcess{t: t, cmd: cmd, exited: make(chan struct{})}
	cmd.Env = append(os.Environ(), cmd.Env...)
	cmd.Env = append(cmd.Env, "GORACE=atexit_sleep_ms=0 halt_on_error=1",
		"NSQMESH_LOOKUPD="+node.addr.LookupHTTP)
	cmd.Stdout, cmd.Stderr = &p.out, &p.err
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if cmd.Stdin == nil {
		var err error
		if p.in, err = cmd.StdinPipe(); err != nil {
			t.Fatal(err)
		}
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait()
		close(p.exited)
	}()
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-p.exited
		if t.Failed() {
			t.Logf("%v said:\n%s\nand printed:\n%.2000s", cmd.Args[1:], p.err.String(), p.out.String())
		}
	})
	return p
}

func (p *toolProcess) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// wait waits for the tool to exit and returns its exit status.
func (p *toolProcess) wait() int {
	p.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(patience):
		p.t.Fatalf("%v does not end; it said %s", p.cmd.Args[1:], p.err.String())
	}
	return p.cmd.ProcessState.ExitCode()
}

// interrupt sends SIGINT and checks that the tool exits with status 0.
func (p *toolProcess) interrupt() {
	p.t.Helper()
	p.signal(syscall.SIGINT)
	if status := p.wait(); status != exitOK {
		p.t.Fatalf("%v ended with %d on Ctrl-C: %s", p.cmd.Args[1:], status, p.err.String())
	}
}

// runTool runs a tool to its end, which may come before it has read all of its input.
func runTool(t testing.TB, node *process, in string, args ...string) (status int, out, errOut string) {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Stdin = strings.NewReader(in)
	p := startCommand(t, node, cmd)
	status = p.wait()
	return status, p.out.String(), p.err.String()
}

// runToolJSON runs a tool that must succeed, and decodes its JSON output.
func runToolJSON(t testing.TB, node *process, in string, into any, args ...string) {
	t.Helper()
	status, out, errOut := runTool(t, node, in, append(args, "--output=json")...)
	if status != exitOK {
		t.Fatalf("%v ended with %d: %s", args, status, errOut)
	}
	if err := json.Unmarshal([]byte(out), into); err != nil {
		t.Fatalf("%v printed %q: %v", args, out, err)
	}
}
