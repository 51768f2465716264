package client

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nsqio/go-nsq"
)

// script is a fake nsqd that follows a script: each step runs when the client has sent the expected command.
type script struct {
	address  string
	identity string              // the answer to IDENTIFY
	steps    []func(*scriptConn) // for each connection; the last one serves all further ones
	ctx      context.Context     // ends the connections
	serving  sync.WaitGroup

	mu       sync.Mutex
	accepted int
	commands []string // without IDENTIFY and bodies
}

const usualIdentity = `{"max_rdy_count":2500,"msg_timeout":60000}`

// newScript returns a script that only dialScripts reaches. It needs no network, so it runs on virtual time.
func newScript(t testing.TB, address, identity string, steps ...func(*scriptConn)) *script {
	ctx, end := context.WithCancel(context.Background()) // t.Context would end before the clients have stopped
	s := &script{address: address, identity: identity, steps: steps, ctx: ctx}
	t.Cleanup(func() {
		end()
		s.serving.Wait()
	})
	return s
}

// dialScripts returns a dialer that reaches some scripts, and is refused at all other addresses.
func dialScripts(all ...*script) Dialer {
	return func(_ context.Context, _, address string) (net.Conn, error) {
		i := slices.IndexFunc(all, func(s *script) bool { return s.address == address })
		if i < 0 {
			return nil, errors.New("connection refused")
		}
		near, far := net.Pipe()
		all[i].serve(far)
		return near, nil
	}
}

// startScript serves a script on loopback.
func startScript(t testing.TB, steps ...func(*scriptConn)) *script {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := newScript(t, l.Addr().String(), usualIdentity, steps...)
	t.Cleanup(func() { l.Close() })
	s.serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			s.serve(c)
		}
	})
	return s
}

func (s *script) serve(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	step := s.steps[min(s.accepted, len(s.steps)-1)]
	s.accepted++
	s.serving.Go(func() {
		defer c.Close()
		defer context.AfterFunc(s.ctx, func() { c.Close() })()
		x := &scriptConn{Conn: c, in: bufio.NewReader(c), script: s}
		_, _ = x.in.Discard(len(nsq.MagicV2))
		if x.expect("IDENTIFY") {
			x.body()
			x.send(nsq.FrameTypeResponse, s.identity)
			step(x)
		}
	})
}

func (s *script) got() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.commands)
}

type scriptConn struct {
	net.Conn
	in     *bufio.Reader
	script *script
}

func frame(kind int32, text string) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(text)+4))
	return append(binary.BigEndian.AppendUint32(b, uint32(kind)), text...)
}

func (x *scriptConn) send(kind int32, text string) { _, _ = x.Write(frame(kind, text)) }

func (x *scriptConn) ok() { x.send(nsq.FrameTypeResponse, "OK") }

func (x *scriptConn) message(id int, attempts byte, body string) {
	x.send(nsq.FrameTypeMessage, "\x00\x00\x00\x00\x00\x00\x00\x01\x00"+string(attempts)+fmt.Sprintf("%016d", id)+body)
}

// line returns the next command; "" is the end.
func (x *scriptConn) line() string {
	line, err := x.in.ReadString('\n')
	if err != nil {
		return ""
	}
	line = strings.TrimSuffix(line, "\n")
	if line != "IDENTIFY" {
		x.script.mu.Lock()
		x.script.commands = append(x.script.commands, line)
		x.script.mu.Unlock()
	}
	return line
}

// expect reads commands up to one with a prefix. It returns false if the connection ends first.
func (x *scriptConn) expect(prefix string) bool {
	for {
		switch line := x.line(); {
		case line == "":
			return false
		case strings.HasPrefix(line, prefix):
			return true
		}
	}
}

func (x *scriptConn) body() string { return string(readBody(x.in)) }
