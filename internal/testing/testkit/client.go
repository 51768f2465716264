package testkit

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// The kinds of frames.
const (
	FrameResponse = 0
	FrameError    = 1
	FrameMessage  = 2
)

// Client is a connection of protocol V2 that does exactly what a test says: go-nsq would answer and reconnect by itself. Methods that
// return no error end the test when they fail.
type Client struct {
	Conn net.Conn
	In   io.Reader // a test wraps In and Out after it has negotiated TLS or a compression
	Out  io.Writer

	t      testing.TB
	closed sync.Once
}

// NewClient returns a Client on a connection, which is closed with the test. It sends nothing, and never reads ahead.
func NewClient(t testing.TB, conn net.Conn) *Client {
	c := &Client{Conn: conn, In: conn, Out: conn, t: t}
	t.Cleanup(c.Close)
	return c
}

// Dial connects to a TCP address or the path of a socket, and sends the magic. The connection's deadline is Patience from now.
func Dial(t testing.TB, address string) *Client {
	t.Helper()
	network := "tcp"
	if strings.HasPrefix(address, "/") {
		network = "unix"
	}
	conn, err := net.Dial(network, address)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(Patience))
	c := NewClient(t, conn)
	c.In = bufio.NewReader(conn)
	c.Send("  V2")
	return c
}

// Close closes the connection. It may be called again.
func (c *Client) Close() {
	c.closed.Do(func() { c.Conn.Close() })
}

// Send writes its parts in one piece.
func (c *Client) Send(parts ...string) {
	c.t.Helper()
	if _, err := c.Out.Write([]byte(strings.Join(parts, ""))); err != nil {
		c.t.Fatalf("send: %v", err)
	}
}

// Sendf is like Send with a format.
func (c *Client) Sendf(format string, args ...any) {
	c.t.Helper()
	c.Send(fmt.Sprintf(format, args...))
}

// Frame reads the next frame. The error is io.ErrUnexpectedEOF only if the connection ends within one.
func (c *Client) Frame() (kind uint32, data string, err error) {
	var head [8]byte
	n, err := io.ReadFull(c.In, head[:])
	if n == 0 && errors.Is(err, io.ErrUnexpectedEOF) { // a deflate stream calls every end unexpected
		err = io.EOF
	}
	if err != nil {
		return 0, "", err
	}
	b := make([]byte, binary.BigEndian.Uint32(head[:])-4)
	_, err = io.ReadFull(c.In, b)
	return binary.BigEndian.Uint32(head[4:]), string(b), err
}

// Answer returns the next response or error, and skips heartbeats and messages.
func (c *Client) Answer() string {
	c.t.Helper()
	for {
		kind, data, err := c.Frame()
		if err != nil {
			c.t.Fatalf("got %v, want an answer", err)
		}
		if kind != FrameMessage && data != "_heartbeat_" {
			return data
		}
	}
}

// Message returns the next message, and skips responses. An error frame ends the test.
func (c *Client) Message() Message {
	c.t.Helper()
	for {
		kind, data, err := c.Frame()
		if err != nil || kind == FrameError {
			c.t.Fatalf("got %q, %v, want a message", data, err)
		}
		if kind == FrameMessage {
			return ParseMessage(data)
		}
	}
}

// Messages returns the next n messages.
func (c *Client) Messages(n int) (all []Message) {
	c.t.Helper()
	for range n {
		all = append(all, c.Message())
	}
	return all
}

// Message is a message as it comes to a consumer.
type Message struct {
	Timestamp int64
	Attempts  uint16
	ID, Body  string
}

// ParseMessage reads the data of a message frame, which is also that of a record in a disk queue.
func ParseMessage(data string) Message {
	return Message{
		Timestamp: int64(binary.BigEndian.Uint64([]byte(data[:8]))),
		Attempts:  binary.BigEndian.Uint16([]byte(data[8:10])),
		ID:        data[10:26],
		Body:      data[26:],
	}
}
