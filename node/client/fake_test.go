package client

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	fakeMsgTimeout = time.Minute
	fakeHeartbeat  = 30 * time.Second
)

// health is the state of a fakeNode.
type health string

const (
	up   health = "up"
	slow health = "slow" // each command takes half a second to reach it
	hung health = "hung" // its kernel accepts connections and data, and nothing else happens
	gone health = "gone" // it refuses connections
)

// fakeNode is an nsqd with one channel. It needs no network, so it runs on virtual time.
type fakeNode struct {
	// maxMsgTimeout is only reported.
	maxMsgTimeout time.Duration

	name string

	mu       sync.Mutex
	changed  *sync.Cond // of health
	health   health
	endless  bool // it makes up a message whenever none waits
	deleted  bool // it does not have the topic
	waiting  []*fakeMessage
	conns    []*fakeConn
	made     int
	dials    int
	stored   []string // bodies that were published
	finished []string
	requeues []string // the arguments after the id
	policy   string   // the retry settings that it reports; without any it is a stock nsqd

	// If set, answered gets each message with the words of its FIN or REQ, and decides whether it comes back. mu is held.
	answered func(m *fakeMessage, words []string)
}

type fakeMessage struct {
	id, body string
	attempts uint16
	timeout  *time.Timer
}

type fakeConn struct {
	net.Conn
	out      chan []byte
	ready    int
	leaving  bool
	inFlight map[string]*fakeMessage
	heard    time.Time
}

func newFakeNode(name string) *fakeNode {
	n := &fakeNode{name: name, health: up}
	n.changed = sync.NewCond(&n.mu)
	return n
}

func (n *fakeNode) address() string { return n.name + ":4150" }

// do changes the node, and then delivers what it can.
func (n *fakeNode) do(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	for _, c := range n.conns {
		for n.health != hung && !c.leaving && len(c.inFlight) < c.ready && (len(n.waiting) > 0 || n.endless) {
			if len(n.waiting) == 0 {
				n.put("")
			}
			m := n.waiting[0]
			n.waiting, c.inFlight[m.id] = n.waiting[1:], m
			m.attempts++
			m.timeout = time.AfterFunc(fakeMsgTimeout, func() { n.do(func() { n.putBack(c, m.id) }) })
			c.send(nsq.FrameTypeMessage, string(binary.BigEndian.AppendUint16(make([]byte, 8), m.attempts))+m.id+m.body)
		}
	}
}

// read returns a value that needs the node's lock.
func read[T any](n *fakeNode, f func() T) T {
	n.mu.Lock()
	defer n.mu.Unlock()
	return f()
}

func (n *fakeNode) put(body string) {
	if n.made++; body == "" {
		body = fmt.Sprint(n.name, "-", n.made)
	}
	n.waiting = append(n.waiting, &fakeMessage{id: fmt.Sprintf("%016d", n.made), body: body})
}

func (n *fakeNode) fill(count int) {
	n.do(func() {
		for range count {
			n.put("")
		}
	})
}

func (n *fakeNode) putBack(c *fakeConn, id string) {
	if m := c.take(id); m != nil {
		n.waiting = append(n.waiting, m)
	}
}

// take returns a message and ends its flight, or returns nil if it is not in flight.
func (c *fakeConn) take(id string) *fakeMessage {
	m := c.inFlight[id]
	if m != nil {
		m.timeout.Stop()
		delete(c.inFlight, id)
	}
	return m
}

func (n *fakeNode) set(h health) {
	n.do(func() {
		n.health = h
		n.changed.Broadcast()
		if h == gone {
			n.hangUpAll()
		}
	})
}

func (n *fakeNode) hangUpAll() {
	for len(n.conns) > 0 {
		n.hangUp(n.conns[0])
	}
}

func (n *fakeNode) hangUp(c *fakeConn) {
	if slices.Contains(n.conns, c) {
		n.conns = without(n.conns, c)
		c.Close()
		close(c.out)
		for id := range c.inFlight {
			n.putBack(c, id)
		}
	}
}

// ready returns the sum of RDY.
func (n *fakeNode) ready() int {
	return read(n, func() (sum int) {
		for _, c := range n.conns {
			sum += c.ready
		}
		return sum
	})
}

func (c *fakeConn) send(kind int32, text string) { c.out <- frame(kind, text) }

// serve reads, executes and writes in three goroutines, whose channels stand for the buffers of sockets.
func (n *fakeNode) serve(socket net.Conn) {
	c := &fakeConn{Conn: socket, out: make(chan []byte, 1000), inFlight: map[string]*fakeMessage{}, heard: time.Now()}
	n.do(func() { n.conns, n.dials = append(n.conns, c), n.dials+1 })
	n.sendHeartbeats(c)
	go func() {
		for b := range c.out {
			_, _ = c.Write(b)
		}
	}()
	commands := make(chan fakeCommand, 1000)
	go readCommands(bufio.NewReader(c), commands)
	go func() {
		for x := range commands {
			if read(n, func() bool { return n.health == slow }) {
				time.Sleep(time.Until(x.sent.Add(500 * time.Millisecond)))
			}
			n.do(func() {
				for n.health == hung {
					n.changed.Wait()
				}
				if slices.Contains(n.conns, c) {
					c.heard = time.Now()
					n.execute(c, x)
				}
			})
		}
		n.do(func() { n.hangUp(c) })
	}()
}

func (n *fakeNode) sendHeartbeats(c *fakeConn) {
	time.AfterFunc(fakeHeartbeat, func() {
		n.do(func() {
			switch {
			case !slices.Contains(n.conns, c):
			case n.health == hung:
				c.heard = time.Now()
				n.sendHeartbeats(c)
			case time.Since(c.heard) > 2*fakeHeartbeat:
				n.hangUp(c)
			default:
				c.send(nsq.FrameTypeResponse, "_heartbeat_")
				n.sendHeartbeats(c)
			}
		})
	})
}

type fakeCommand struct {
	words []string
	body  []byte
	sent  time.Time
}

func readCommands(in *bufio.Reader, to chan<- fakeCommand) {
	defer close(to)
	_, _ = in.Discard(len(nsq.MagicV2))
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		x := fakeCommand{words: strings.Fields(line), sent: time.Now()}
		if x.words[0] == "IDENTIFY" || strings.HasSuffix(x.words[0], "PUB") {
			if x.body = readBody(in); x.body == nil {
				return
			}
		}
		to <- x
	}
}

// readBody reads a size and that many bytes. It returns nil at the end.
func readBody(in io.Reader) []byte {
	var size uint32
	if binary.Read(in, binary.BigEndian, &size) != nil {
		return nil
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(in, b); err != nil {
		return nil
	}
	return b
}

func (n *fakeNode) execute(c *fakeConn, x fakeCommand) {
	store := func(body []byte) {
		n.stored = append(n.stored, string(body))
		n.put(string(body))
	}
	if verb := x.words[0]; n.answered != nil && (verb == "FIN" || verb == "REQ") {
		if m := c.take(x.words[1]); m != nil {
			n.answered(m, x.words)
		}
		return
	}
	switch x.words[0] {
	case "IDENTIFY":
		c.send(nsq.FrameTypeResponse, fmt.Sprintf(`{"max_rdy_count":500,"msg_timeout":%d,"max_msg_timeout":%d,"requeue_errors":%t}`,
			fakeMsgTimeout.Milliseconds(), n.maxMsgTimeout.Milliseconds(), n.policy != ""))
	case "SUB":
		n.deleted = false
		c.send(nsq.FrameTypeResponse, "OK")
		if n.policy != "" {
			c.send(nsq.FrameTypeResponse, "_retries_ "+n.policy)
		}
	case "PUB":
		store(x.body)
		c.send(nsq.FrameTypeResponse, "OK")
	case "MPUB":
		for in := strings.NewReader(string(x.body[4:])); in.Len() > 0; {
			store(readBody(in))
		}
		c.send(nsq.FrameTypeResponse, "OK")
	case "RDY":
		c.ready, _ = strconv.Atoi(x.words[1])
	case "FIN":
		if m := c.take(x.words[1]); m != nil {
			n.finished = append(n.finished, m.body)
		}
	case "REQ":
		n.requeues = append(n.requeues, strings.Join(x.words[2:], " "))
		n.putBack(c, x.words[1])
	case "TOUCH":
		if m := c.inFlight[x.words[1]]; m != nil {
			m.timeout.Reset(fakeMsgTimeout)
		}
	case "CLS":
		c.leaving = true
		c.send(nsq.FrameTypeResponse, "CLOSE_WAIT")
	}
}

// fakeMesh is some nodes, the network to them, and their lookup.
type fakeMesh struct {
	nodes []*fakeNode
	stock bool // the lookup has no /watch
	web   *http.Client
}

// startFakeMesh starts nodes named a, b and so on. Call it in a bubble of synctest.
func startFakeMesh(t *testing.T, size int) *fakeMesh {
	m := new(fakeMesh)
	m.web = &http.Client{Transport: m}
	for i := range size {
		m.nodes = append(m.nodes, newFakeNode(string(rune('a'+i))))
	}
	t.Cleanup(func() {
		for _, n := range m.nodes {
			n.set(gone)
		}
		time.Sleep(time.Hour) // for slow nodes and handlers to end
	})
	return m
}

func (m *fakeMesh) addresses() (all []string) {
	for _, n := range m.nodes {
		all = append(all, n.address())
	}
	return all
}

func (m *fakeMesh) dial(_ context.Context, _, address string) (net.Conn, error) {
	n := m.nodes[address[0]-'a']
	if read(n, func() bool { return n.health == gone }) {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	n.serve(far)
	return near, nil
}

// RoundTrip is the lookup. It announces changes only at the end of a long poll, like one that is late to learn of them.
func (m *fakeMesh) RoundTrip(req *http.Request) (*http.Response, error) {
	if wait, _ := time.ParseDuration(req.URL.Query().Get("wait")); !sleep.For(req.Context(), wait) {
		return nil, req.Context().Err()
	}
	var listed []string
	for _, n := range m.nodes {
		if !read(n, func() bool { return n.deleted }) {
			listed = append(listed, fmt.Sprintf(`{"broadcast_address":%q,"tcp_port":4150}`, n.name))
		}
	}
	producers, w := strings.Join(listed, ","), httptest.NewRecorder()
	switch {
	case req.URL.Path != "/watch":
		fmt.Fprintf(w, `{"producers":[%s]}`, producers)
	case m.stock:
		w.WriteHeader(http.StatusNotFound)
	default:
		fmt.Fprintf(w, `{"token":%q,"snapshot":true,"topics":[{"topic":"t","producers":[%s]}],"publishers":[%[2]s]}`, "of "+producers, producers)
	}
	return w.Result(), nil
}

// consumer returns a consumer that can reach the mesh and is not connected yet.
func (m *fakeMesh) consumer(t *testing.T, h nsq.HandlerFunc, handlers int, change ...func(*nsq.Config)) *Consumer {
	c := newConsumer(t, h, handlers, change...)
	c.SetDialer(m.dial)
	c.SetLookupdHttpClient(m.web)
	return c
}

// consume returns a consumer that is connected to all nodes.
func (m *fakeMesh) consume(t *testing.T, h nsq.HandlerFunc, handlers int, change ...func(*nsq.Config)) *Consumer {
	c := m.consumer(t, h, handlers, change...)
	if err := c.ConnectToNSQDs(m.addresses()); err != nil {
		t.Fatal(err)
	}
	return c
}

func (m *fakeMesh) producer(t *testing.T) *Producer {
	p := newProducer(t, m.addresses()...)
	p.SetDialer(m.dial)
	p.SetTimeout(DefaultTimeout)
	return p
}

// NodeForExamples serves a node on loopback, with some messages.
func NodeForExamples(bodies ...string) (address string, stop func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	n := newFakeNode("example")
	for _, body := range bodies {
		n.put(body)
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			n.serve(c)
		}
	}()
	return l.Addr().String(), func() { l.Close() }
}
