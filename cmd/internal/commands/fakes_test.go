package commands

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// invocation is a command that runs inside a test.
type invocation struct {
	interrupt context.CancelFunc
	status    func() int // waits for its end
}

func start(t *testing.T, c cli.Command, std cli.Stdio, args ...string) invocation {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	var log locked.Buffer
	std.Out, std.Err = cmp.Or(std.Out, io.Discard), &log
	ended := make(chan int, 1)
	go func() { ended <- cli.RunTool(ctx, c.Name, c.Manual, c.Tool, args, std) }()
	i := invocation{cancel, sync.OnceValue(func() int { return <-ended })}
	t.Cleanup(func() {
		if cancel(); t.Failed() {
			t.Logf("%s %q has printed: %s", c.Name, args, &log)
		}
		i.status()
	})
	return i
}

func (i invocation) wantSuccess(t *testing.T, want bool) {
	t.Helper()
	if status := i.status(); (status == cli.ExitOK) != want {
		t.Errorf("the command has ended with the status %d", status)
	}
}

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// transcript records what a fake has seen, in order.
type transcript struct {
	mu    sync.Mutex
	lines []string
}

func (s *transcript) add(lines ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = append(s.lines, lines...)
}

func (s *transcript) all() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.lines)
}

func (s *transcript) want(t *testing.T, want ...string) {
	t.Helper()
	if got := s.all(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// await waits for some lines, in any order.
func (s *transcript) await(t *testing.T, want ...string) {
	t.Helper()
	testkit.Wait(t, fmt.Sprint(want), func() bool { return len(s.all()) >= len(want) })
	if got := s.all(); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// fakeNsqd speaks protocol V2 like a stock nsqd. Its transcript has lines such as "FIN body", and "topic body"
// for each message that it has stored.
type fakeNsqd struct {
	transcript
	address string

	// waiting holds the bodies that a consumer gets, all at its first RDY.
	waiting []string

	// refusals holds the error for a publish that has a certain body.
	refusals map[string]string
}

// killed is the refusal of a node that dies before it answers.
const killed = "killed"

func startNsqd(t *testing.T, refusals map[string]string, waiting ...string) *fakeNsqd {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	succeed(t, err)
	t.Cleanup(func() { l.Close() })
	n := &fakeNsqd{address: l.Addr().String(), waiting: waiting, refusals: refusals}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			context.AfterFunc(t.Context(), func() { conn.Close() })
			go n.serve(conn)
		}
	}()
	return n
}

func (n *fakeNsqd) flag() string { return "--nsqd-tcp-address=" + n.address }

func (n *fakeNsqd) serve(conn net.Conn) {
	defer conn.Close()
	in, unsent := bufio.NewReader(conn), n.waiting
	send := func(kind int32, data string) {
		head, _ := binary.Append(nil, binary.BigEndian, []int32{int32(4 + len(data)), kind})
		_, _ = conn.Write(append(head, data...))
	}
	_, _ = in.Discard(len(nsq.MagicV2))
	for line, err := in.ReadString('\n'); err == nil; line, err = in.ReadString('\n') {
		switch words := strings.Fields(line); words[0] {
		case "IDENTIFY":
			readSized(in)
			send(nsq.FrameTypeResponse, `{"max_rdy_count":2500}`)
		case "SUB":
			send(nsq.FrameTypeResponse, "OK")
		case "CLS":
			send(nsq.FrameTypeResponse, "CLOSE_WAIT")
		case "RDY":
			const timeAndAttempts = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x09" // more than go-nsq allows by default
			for i, body := range unsent {
				send(nsq.FrameTypeMessage, fmt.Sprintf("%s%016d%s", timeAndAttempts, i, body))
			}
			unsent = nil
		case "FIN", "REQ":
			i, _ := strconv.Atoi(words[1])
			n.add(words[0] + " " + n.waiting[i])
		case "PUB", "DPUB", "MPUB":
			refusal := n.store(words[1], readBodies(in, words[0] == "MPUB"))
			if refusal == "" {
				send(nsq.FrameTypeResponse, "OK")
				continue
			}
			if refusal != killed {
				send(nsq.FrameTypeError, refusal)
			}
			_ = conn.(*net.TCPConn).CloseWrite() // a reset could overtake the answers
			_, _ = io.Copy(io.Discard, in)
		}
	}
}

func (n *fakeNsqd) store(topic string, bodies []string) (refusal string) {
	if refusal = cmp.Or(cli.Map(bodies, func(body string) string { return n.refusals[body] })...); refusal == "" {
		n.add(cli.Map(bodies, func(body string) string { return topic + " " + body })...)
	}
	return refusal
}

func readSized(in io.Reader) string {
	data, _ := nsq.ReadResponse(in, 0)
	return string(data)
}

func readBodies(in io.Reader, isBatch bool) (bodies []string) {
	data := readSized(in)
	if !isBatch {
		return []string{data}
	}
	for rest := strings.NewReader(data[4:]); rest.Len() > 0; {
		bodies = append(bodies, readSized(rest))
	}
	return bodies
}

// fakeMesh is the lookup port of a mesh, which also is the way to its nodes. Its transcript has the actions.
type fakeMesh struct {
	transcript
	*httptest.Server

	// answers holds the successive answers for the last element of a path. The last one is repeated,
	// and nil is a failure. transcript.mu guards it.
	answers map[string][]any
}

func startMesh(t *testing.T, answers map[string][]any) *fakeMesh {
	m := &fakeMesh{answers: map[string][]any{
		"entry":  {nodehttp.Entry{Port: nodehttp.LookupdPort}},
		"mesh":   {api.Mesh{}},
		"lookup": {map[string]any{"channels": []string{"c"}, "producers": []any{}}},
	}}
	maps.Copy(m.answers, answers)
	m.Server = httptest.NewServer(m)
	t.Cleanup(m.Close)
	return m
}

func (m *fakeMesh) flag() string { return "--address=" + m.URL }

func (m *fakeMesh) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := path.Base(r.URL.Path)
	var act admin.Action
	if name == "actions" && json.NewDecoder(r.Body).Decode(&act) == nil {
		m.add(describeAction(act))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	list := m.answers[name]
	if len(list) > 1 {
		m.answers[name] = list[1:]
	}
	if len(list) == 0 || list[0] == nil {
		http.Error(w, `{"message":"INTERNAL_ERROR"}`, http.StatusInternalServerError)
		return
	}
	w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
	_ = json.NewEncoder(w).Encode(list[0])
}

func describeAction(a admin.Action) string {
	return fmt.Sprintf("%s %s of %s/%s on %s to %q", a.Kind, a.IDs, a.Topic, a.Channel, a.Nodes, a.To)
}

// onVirtualTime runs a test that reaches the mesh without a socket.
func (m *fakeMesh) onVirtualTime(t *testing.T, test func(*testing.T, *cluster.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		flags := cluster.NewFlags()
		flags.Lookupds = []string{m.URL}
		c, err := flags.Open(silent)
		succeed(t, err)
		c.API.HTTP.Transport = nodehttp.InProcess(m).Transport
		test(t, c)
	})
}

var silent = cli.Stdio{Out: io.Discard, Err: io.Discard}

func took(messages int64) admin.Result {
	return admin.Result{OK: true, Nodes: []admin.NodeResult{{OK: true, Messages: messages}}}
}

func failedWith(status int, code string) admin.Result {
	return admin.Result{Nodes: []admin.NodeResult{{Status: status, Text: fmt.Sprintf("answered %d %s", status, code)}}}
}
