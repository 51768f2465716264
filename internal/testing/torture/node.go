package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// node is one node of the mesh, in a process of its own on addresses of its own.
type node struct {
	cfg    *config
	index  int
	bin    string
	other  string // runs instead of bin, if it is another version's turn
	env    []string
	clock  string // the file that sets its clock, if that is possible
	dir    string
	flags  []string // beside those that all have
	seeds  func() []string
	within []string // command prefix that runs the program; nil runs it directly
	small  string   // where a small disk is mounted, if it has one
	disk   *disk    // nil without one that can fail

	address atomic.Pointer[address]

	fault    sync.Mutex // held by the fault that strikes the node
	mu       sync.Mutex // guards cmd; held while the process starts, because it must get no signal before it is ready
	cmd      *exec.Cmd
	exited   chan struct{}
	logStart int64 // where the log of cmd begins in logFile
}

const patience = 30 * time.Second

func (n *node) where() *address { return n.address.Load() }

func (n *node) String() string { return fmt.Sprint("node ", n.index) }

// launch starts the process and returns when it serves. After an error no process is left.
func (n *node) launch() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	log, err := os.OpenFile(n.logFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if n.logStart, err = log.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	command := slices.Concat(n.within, []string{cmp.Or(n.other, n.bin), "serve", "--data-path=" + n.dir, "--node-name=" + filepath.Base(n.dir),
		"--msg-timeout=" + messageTimeout.String(), "--sync-timeout=500ms", "--log-level=info"}, n.flags, n.where().flags())
	if n.cfg.keyFile != "" {
		command = append(command, "--gossip-key-file="+n.cfg.keyFile)
	}
	for _, seed := range n.seeds() {
		command = append(command, "--gossip-seed="+seed)
	}
	n.cmd = exec.Command(command[0], command[1:]...)
	n.cmd.Env = slices.Concat(os.Environ(), n.cfg.env, n.env)
	if n.within != nil { // not as a flag, which an earlier release would refuse
		n.cmd.Env = append(n.cmd.Env, "NSQMESH_TRUSTED_NETWORK="+hostsNetwork)
	}
	n.cmd.Stdout, n.cmd.Stderr = log, log
	dieWithParent(n.cmd)
	if err := n.cmd.Start(); err != nil {
		return fmt.Errorf("start %v: %w", n, err)
	}
	n.exited = make(chan struct{})
	go func(cmd *exec.Cmd, exited chan struct{}) {
		_ = cmd.Wait()
		close(exited)
	}(n.cmd, n.exited)
	if err = n.await(); err != nil {
		_ = n.cmd.Process.Kill()
		<-n.exited
	}
	return err
}

func (n *node) logFile() string { return filepath.Join(n.cfg.dir, fmt.Sprintf("node%d.log", n.index)) }

// failedToScanRaftLog reports whether the node's last run ended with a failed read in the goroutine in which bbolt scans its file.
func (n *node) failedToScanRaftLog() bool {
	log, _ := os.ReadFile(n.logFile())
	_, trace, _ := bytes.Cut(log[min(n.logStart, int64(len(log))):], []byte("[signal SIGBUS"))
	return bytes.Contains(trace, []byte("created by go.etcd.io/bbolt.(*DB).freepages"))
}

// await waits until the node serves, or has ended.
func (n *node) await() error {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if !n.running() {
			return fmt.Errorf("%v exited before it was ready: %v", n, n.cmd.ProcessState)
		}
		if _, err := request(context.Background(), http.MethodGet, "http://"+n.where().http+"/ping", nil); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%v did not become ready", n)
}

func (n *node) running() bool {
	select {
	case <-n.exited:
		return false
	default:
		return true
	}
}

func (n *node) signal(s syscall.Signal) {
	n.mu.Lock()
	defer n.mu.Unlock()
	_ = n.cmd.Process.Signal(s)
}

func (n *node) kill() {
	n.signal(syscall.SIGKILL)
	<-n.exited
}

func (n *node) killIfRunning() {
	if n.exited != nil && n.running() {
		n.kill()
	}
}

// stop stops the node cleanly, and returns an error unless it exits in time with status 0.
func (n *node) stop() error {
	n.signal(syscall.SIGCONT)
	n.signal(syscall.SIGTERM)
	select {
	case <-n.exited:
		if !n.cmd.ProcessState.Success() {
			return fmt.Errorf("%v did not stop cleanly: %v", n, n.cmd.ProcessState)
		}
		return nil
	case <-time.After(patience):
		n.kill()
		return fmt.Errorf("%v did not stop within %v", n, patience)
	}
}

var client = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 32, DialContext: (&net.Dialer{Timeout: time.Second}).DialContext}}

func (n *node) create(topic, channel string) error {
	_ = n.post("/topic/create?topic="+topic, nil)
	if err := n.post("/channel/create?topic="+topic+"&channel="+channel, nil); err != nil {
		return fmt.Errorf("create a channel on %v: %w", n, err)
	}
	return nil
}

func (n *node) post(path string, body []byte) error {
	_, err := requestOK(context.Background(), http.MethodPost, "http://"+n.where().http+path, body)
	return err
}

func get(ctx context.Context, url string, into any) error {
	a, err := requestOK(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	return json.Unmarshal(a.text, into)
}

// answer is a node's HTTP response.
type answer struct {
	status int
	header http.Header
	text   []byte
}

// requestOK makes a request and returns an error unless the status is 200.
func requestOK(ctx context.Context, method, url string, body []byte) (answer, error) {
	a, err := request(ctx, method, url, body)
	if err == nil && a.status != http.StatusOK {
		err = fmt.Errorf("%d %s", a.status, a.text)
	}
	return a, err
}

func request(ctx context.Context, method, url string, body []byte) (a answer, err error) {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return a, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	a.status, a.header = resp.StatusCode, resp.Header
	a.text, err = io.ReadAll(resp.Body)
	return a, err
}
