package main

// The server under test: how to start it and how to watch it.

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// target says which servers the cases run against.
type target struct {
	name   string
	bin    string // the nsqmesh to start; empty for the stock daemons on PATH
	policy string // for all topics, as in a config file
	peers  int    // other nodes in the mesh of each nsqd
}

var targets = []target{
	{name: "default"},
	{name: "memory", policy: `durability = "memory"`},
	{name: "replicas", policy: "replicas = 3", peers: 2},
}

// startTimeout limits the start of a server.
const startTimeout = 10 * time.Second

// server is one process.
type server struct {
	name, role string
	tcp, http  string
	data, dir  string
	flags      []string
	cmd        *exec.Cmd
	out        *tail
	done       chan struct{} // closed when the process has ended
	peers      []*server     // the rest of its mesh
	expected   bool          // the case stopped it
}

// tail keeps the last part of a process's output.
type tail struct {
	mu sync.Mutex
	b  []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b = append(t.b, p...)
	if len(t.b) > 256<<10 {
		t.b = append([]byte(nil), t.b[len(t.b)-128<<10:]...)
	}
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.b)
}

func lastLines(s string, n int) string {
	l := strings.Split(strings.TrimRight(s, "\n"), "\n")
	if len(l) > n {
		l = l[len(l)-n:]
	}
	return strings.Join(l, "\n")
}

// Ports are taken from below the range that the system gives to outgoing
// connections, so that none of those can take one between choice and use.
var ports struct {
	sync.Mutex
	next int
}

func freeAddr() (string, error) {
	ports.Lock()
	defer ports.Unlock()
	if ports.next == 0 {
		ports.next = 10000 + rand.Intn(20000)
	}
	for try := 0; try < 2000; try++ {
		ports.next++
		if ports.next > 31999 {
			ports.next = 10000
		}
		addr := fmt.Sprintf("127.0.0.1:%d", ports.next)
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr, nil
		}
	}
	return "", errors.New("no free port found")
}

// running lists live processes, to be killed if the tool is interrupted.
var running struct {
	sync.Mutex
	m map[*server]bool
}

func killAll() {
	running.Lock()
	defer running.Unlock()
	for s := range running.m {
		_ = s.cmd.Process.Kill()
	}
}

// argv returns the command line of a server. nsqmesh plays each role in a process of its own, with the other role turned off.
func (t *target) argv(s *server) ([]string, error) {
	if t.bin == "" {
		argv := []string{"nsqlookupd"}
		if s.role == "nsqd" {
			argv = []string{"nsqd", "--data-path=" + s.data}
		}
		return slices.Concat(argv, []string{"--tcp-address=" + s.tcp, "--http-address=" + s.http}, s.flags), nil
	}
	own, off := "--", "--lookup-"
	if s.role == "lookupd" {
		own, off = off, own
	}
	argv := []string{
		t.bin, "serve", "--data-path=" + s.data, own + "tcp-address=" + s.tcp, own + "http-address=" + s.http, off + "tcp-address=",
		off + "http-address=", "--admin-http-address=", "--gossip-address=127.0.0.1:0", "--cluster-address=127.0.0.1:0",
	}
	if t.policy != "" && s.role != "lookupd" {
		config, err := t.addPolicy(s)
		if err != nil {
			return nil, err
		}
		argv = append(argv, "--config="+config, "--node-name="+s.name)
	}
	for _, peer := range s.peers {
		seed, err := peer.gossipAddress()
		if err != nil {
			return nil, err
		}
		argv = append(argv, "--gossip-seed="+seed)
	}
	if len(s.peers) > 0 { // the whole mesh stands for the one nsqd of a transcript
		argv = append(argv, "--default-scope=mesh")
	}
	return append(argv, s.flags...), nil
}

var configFlag = regexp.MustCompile(`--config[= ](\S+)`)

// addPolicy writes the target's policy into a config file, and returns its path. That is the case's own file, if it has written one.
func (t *target) addPolicy(s *server) (path string, err error) {
	path = filepath.Join(s.dir, s.name+"-policy.toml")
	var text []byte
	if own := configFlag.FindStringSubmatch(strings.Join(s.flags, " ")); own != nil {
		if text, err = os.ReadFile(own[1]); err == nil {
			path = own[1]
		}
	}
	policy := "\n[policy.\"*\"]\n" + t.policy + "\n"
	return path, os.WriteFile(path, []byte(strings.TrimSuffix(string(text), policy)+policy), 0o644)
}

func (s *server) gossipAddress() (string, error) {
	text, err := os.ReadFile(filepath.Join(s.data, "nsqmesh.addr"))
	if err != nil {
		return "", err
	}
	var addresses struct{ Gossip string }
	err = json.Unmarshal(text, &addresses)
	return addresses.Gossip, err
}

// startPeers starts the rest of an nsqd's mesh. It stays up while the case restarts the nsqd.
func (t *target) startPeers(s *server, scale float64) error {
	for s.role == "nsqd" && len(s.peers) < t.peers {
		name := fmt.Sprint(s.name, "-peer", len(s.peers))
		peer := &server{name: name, role: "peer", dir: s.dir, data: filepath.Join(s.dir, name), peers: slices.Clone(s.peers)}
		peer.tcp, peer.http = "127.0.0.1:0", "127.0.0.1:0"
		if err := t.start(peer, "http", scale); err != nil {
			peer.kill()
			return err
		}
		s.peers = append(s.peers, peer)
	}
	return nil
}

// launch starts the process without waiting for it to be ready.
func (t *target) launch(s *server) error {
	argv, err := t.argv(s)
	if err != nil {
		return err
	}
	path := argv[0]
	if filepath.Base(path) == path {
		if path, err = exec.LookPath(path); err != nil {
			return err
		}
	}
	if path, err = filepath.Abs(path); err != nil {
		return err
	}
	if err := os.MkdirAll(s.data, 0o755); err != nil {
		return err
	}
	s.out = &tail{}
	s.expected = false
	s.done = make(chan struct{})
	s.cmd = exec.Command(path, argv[1:]...)
	s.cmd.Stdout, s.cmd.Stderr = s.out, s.out
	s.cmd.Dir = s.dir
	if err := s.cmd.Start(); err != nil {
		return err
	}
	running.Lock()
	if running.m == nil {
		running.m = map[*server]bool{}
	}
	running.m[s] = true
	running.Unlock()
	go func(cmd *exec.Cmd, done chan struct{}) {
		_ = cmd.Wait()
		running.Lock()
		delete(running.m, s)
		running.Unlock()
		close(done)
	}(s.cmd, s.done)
	return nil
}

// start launches the process and waits until it answers.
func (t *target) start(s *server, ready string, scale float64) error {
	if err := t.startPeers(s, scale); err != nil {
		return err
	}
	if err := t.launch(s); err != nil {
		return err
	}
	end := time.Now().Add(time.Duration(float64(startTimeout) * scale))
	for pause := 10 * time.Millisecond; ; pause = min(pause*3/2, 100*time.Millisecond) {
		select {
		case <-s.done:
			return fmt.Errorf("%s exited at once (%s):\n%s", s.name, s.cmd.ProcessState, lastLines(s.out.String(), 8))
		default:
		}
		if ready == "tcp" {
			if c, err := net.DialTimeout(network(s.tcp), s.tcp, time.Second); err == nil {
				c.Close()
				return nil
			}
		} else if t.answers(s) {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("%s was not ready in time:\n%s", s.name, lastLines(s.out.String(), 8))
		}
		time.Sleep(pause)
	}
}

// answers reports whether a server answers over HTTP. In a mesh, a peer must have written its addresses. The nsqd must lead its own
// journal, or it would pass publishes on to a peer, and the case would not find them.
func (t *target) answers(s *server) bool {
	if s.role == "peer" {
		_, err := s.gossipAddress()
		return err == nil
	}
	if len(s.peers) == 0 {
		_, err := httpRequest{method: "GET", addr: s.http, path: "/ping"}.do(2 * time.Second)
		return err == nil
	}
	type journal struct{ Owner, Role string }
	var status struct{ Journals []journal }
	a, err := httpRequest{method: "GET", addr: s.http, path: "/journals"}.do(2 * time.Second)
	if err == nil && a.status == http.StatusForbidden { // it requires TLS, and such cases do not look for messages
		return true
	}
	return err == nil && json.Unmarshal(a.body, &status) == nil && slices.Contains(status.Journals, journal{s.name, "leader"})
}

func network(addr string) string {
	if strings.HasPrefix(addr, "/") {
		return "unix"
	}
	return "tcp"
}

func (s *server) alive() bool {
	select {
	case <-s.done:
		return false
	default:
		return true
	}
}

// kill ends the process at once, if it has been started.
func (s *server) kill() {
	if s.cmd != nil && s.cmd.Process != nil {
		_ = s.end(syscall.SIGKILL, 5*time.Second)
	}
}

// end sends a signal and waits for the process to go.
func (s *server) end(sig syscall.Signal, limit time.Duration) error {
	s.expected = true
	if !s.alive() {
		return nil
	}
	_ = s.cmd.Process.Signal(sig)
	select {
	case <-s.done:
		return nil
	case <-time.After(limit):
		_ = s.cmd.Process.Kill()
		<-s.done
		return fmt.Errorf("%s did not exit within %v after %v", s.name, limit, sig)
	}
}
