package lookupd

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// fakeLookupd is an nsqlookupd that logs the commands it receives.
type fakeLookupd struct {
	l    net.Listener
	info string

	mu    sync.Mutex
	log   []string
	conns []net.Conn
	mute  bool
}

func newFakeLookupd(t *testing.T, httpAddr string) *fakeLookupd {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &fakeLookupd{l: l, info: `{"broadcast_address":"","tcp_port":1,"http_port":2,"version":"x"}`}
	if httpAddr != "" {
		host, port, _ := net.SplitHostPort(httpAddr)
		f.info = fmt.Sprintf(`{"broadcast_address":%q,"tcp_port":1,"http_port":%s,"version":"x"}`, host, port)
	}
	go f.serve()
	t.Cleanup(func() { _ = l.Close(); f.closeConns() })
	return f
}

func (f *fakeLookupd) addr() string { return f.l.Addr().String() }

func (f *fakeLookupd) serve() {
	for {
		c, err := f.l.Accept()
		if err != nil {
			return
		}
		f.mu.Lock()
		f.conns = append(f.conns, c)
		f.mu.Unlock()
		go f.session(c)
	}
}

func (f *fakeLookupd) session(c net.Conn) {
	r := bufio.NewReader(c)
	head := make([]byte, 4)
	if _, err := io.ReadFull(r, head); err != nil {
		return
	}
	f.record("magic " + string(head))
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			f.record("closed")
			return
		}
		answer := "E_WHATEVER not today"
		if line == "IDENTIFY\n" {
			var size [4]byte
			_, _ = io.ReadFull(r, size[:])
			body := make([]byte, binary.BigEndian.Uint32(size[:]))
			_, _ = io.ReadFull(r, body)
			line, answer = "IDENTIFY "+string(body)+"\n", f.info
		}
		f.answer(c, strings.TrimSuffix(line, "\n"), answer)
	}
}

// answer logs a line and answers it in one step, so that a test that has seen the line can close the connection without losing the
// answer.
func (f *fakeLookupd) answer(c net.Conn, line, answer string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log = append(f.log, line)
	if !f.mute {
		_, _ = c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
	}
}

func (f *fakeLookupd) record(s string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log = append(f.log, s)
}

func (f *fakeLookupd) setMute(mute bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mute = mute
}

func (f *fakeLookupd) closeConns() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.conns {
		_ = c.Close()
	}
	f.conns = nil
}

// waitFor waits until the log holds all of want, in that order, then returns and clears it.
func (f *fakeLookupd) waitFor(t *testing.T, want ...string) []string {
	t.Helper()
	var log []string
	testkit.Retry(t, func() error {
		f.mu.Lock()
		defer f.mu.Unlock()
		rest := want
		for _, line := range f.log {
			if len(rest) > 0 && (line == rest[0] || (strings.HasSuffix(rest[0], "*") && strings.HasPrefix(line, strings.TrimSuffix(rest[0], "*")))) {
				rest = rest[1:]
			}
		}
		if len(rest) > 0 {
			return fmt.Errorf("got %q\nstill want %q", f.log, rest)
		}
		log, f.log = f.log, nil
		return nil
	})
	return log
}
