package nsqd

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/testkit"
)

// heldConn keeps what is written once held is set.
type heldConn struct {
	net.Conn
	held *bytes.Buffer
}

func (c *heldConn) Write(b []byte) (int, error) {
	if c.held != nil {
		return c.held.Write(b)
	}
	return c.Conn.Write(b)
}

func TestTLSRecordsAreReadTogetherWithoutWaiting(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer listener.Close()
	ours, err := net.Dial("tcp", listener.Addr().String())
	check(err)
	defer ours.Close()
	theirs, err := listener.Accept()
	check(err)
	defer theirs.Close()
	check(theirs.SetDeadline(time.Now().Add(testkit.Patience)))

	wire, below := &heldConn{Conn: ours}, &belowTLS{Conn: theirs, socket: newWaiter(theirs)}
	sender := tls.Client(wire, &tls.Config{InsecureSkipVerify: true})
	r := &recordReader{tls.Server(below, tlsOptions(t).TLS), below}
	shaken := make(chan error, 1)
	go func() { shaken <- sender.Handshake() }()
	check(r.conn.Handshake())
	check(<-shaken)

	wire.held = new(bytes.Buffer)
	record := strings.Repeat("x", 1000)
	for range 10 {
		_, err := io.WriteString(sender, record)
		check(err)
	}
	got := make([]byte, ownBuffer)
	const late = 100 // bytes of the last record
	for _, step := range []struct{ bytes, records int }{{wire.held.Len() - late, 9}, {late, 1}} {
		_, err := ours.Write(wire.held.Next(step.bytes))
		check(err)
		n, err := r.Read(got)
		if err != nil || string(got[:n]) != strings.Repeat(record, step.records) {
			t.Fatalf("read %d bytes, want %d records: %v", n, step.records, err)
		}
	}
	check(ours.(*net.TCPConn).CloseWrite())
	if _, err := r.Read(got); !errors.Is(err, io.EOF) {
		t.Fatalf("at the end: %v", err)
	}
}
