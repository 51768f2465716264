package client

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

// script is a fake nsqd that follows a script: each step runs when the client has sent the expected command.
type script struct {
	net.Listener

	mu       sync.Mutex
	commands []string // without IDENTIFY and bodies
}

// startScript serves each connection with a function of its own, or the last one.
func startScript(t testing.TB, serve ...func(*scriptConn)) *script {
	t.Helper()
	return startScriptAs(t, `{"max_rdy_count":2500,"msg_timeout":60000}`, serve...)
}

// startScriptAs is startScript with a given answer to IDENTIFY.
func startScriptAs(t testing.TB, identity string, serve ...func(*scriptConn)) *script {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &script{Listener: l}
	var serving sync.WaitGroup
	ended := make(chan struct{})
	t.Cleanup(func() {
		l.Close()
		close(ended)
		serving.Wait()
	})
	serving.Go(func() {
		for n := 0; ; n++ {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer c.Close()
				served := make(chan struct{})
				defer close(served)
				go func() {
					select {
					case <-ended:
						c.Close()
					case <-served:
					}
				}()
				x := &scriptConn{Conn: c, in: bufio.NewReader(c), script: s}
				_, _ = x.in.Discard(len(nsq.MagicV2))
				if x.expect("IDENTIFY") {
					x.body()
					x.send(nsq.FrameTypeResponse, identity)
					serve[min(n, len(serve)-1)](x)
				}
			})
		}
	})
	return s
}

func (s *script) address() string { return s.Addr().String() }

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

// waitFor waits for a condition that should hold soon.
func waitFor(t testing.TB, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}
