package bench

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// This file is a minimal client of protocol V2. It must be cheap, or the benchmark would measure the client.

const (
	answerFrame  = 0
	errorFrame   = 1
	messageFrame = 2

	headBytes     = 8        // size and type
	messageHead   = 8 + 2    // time and attempts
	messageID     = 16       // follows the head
	minReadBuffer = 64 << 10 // minimum size of a read buffer
	maxFrameSize  = 64 << 20 // a larger size means that the peer does not speak V2
	dialTimeout   = 5 * time.Second
)

// benchConn is a connection to a server. One goroutine reads; writes are whole commands and may come from others.
type benchConn struct {
	net.Conn
	r      *bufio.Reader
	maxRdy int // the server's max_rdy_count
}

// dialServer connects and sends IDENTIFY, and AUTH if the server requires it.
func (b *bench) dialServer(ctx context.Context) (*benchConn, error) {
	return b.dialWith(ctx, max(minReadBuffer, 16*b.size),
		`{"client_id":"nsqmesh bench","user_agent":"`+cli.UserAgent("bench")+`","feature_negotiation":true}`)
}

func (b *bench) dialWith(ctx context.Context, buffer int, identity string) (*benchConn, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", b.address)
	if err != nil {
		return nil, fmt.Errorf("connect (is a server there? check --address): %w", err)
	}
	c := &benchConn{Conn: conn, r: bufio.NewReaderSize(conn, buffer)}
	b.opened = append(b.opened, conn)
	return c, c.identify(identity, b.token)
}

func (c *benchConn) identify(identity, token string) error {
	var answer struct {
		MaxRdyCount  int  `json:"max_rdy_count"`
		AuthRequired bool `json:"auth_required"`
	}
	opening := "  V2"
	if token != "" {
		opening += "NOP\n" // a server that requires TLS refuses this, before the token is sent in the clear
	}
	data, err := c.roundTrip(appendBody([]byte(opening+"IDENTIFY\n"), identity))
	switch {
	case err != nil:
		return err
	case json.Unmarshal(data, &answer) != nil:
		return fmt.Errorf("%s does not speak protocol V2 of nsqd: it answered %.40q", c.RemoteAddr(), data)
	case answer.AuthRequired && token == "":
		return errors.New("the server requires AUTH: give a token with --token-file")
	case answer.AuthRequired:
		_, err = c.roundTrip(appendBody([]byte("AUTH\n"), token))
	}
	c.maxRdy = answer.MaxRdyCount
	return err
}

func (c *benchConn) roundTrip(command []byte) ([]byte, error) {
	_ = c.SetDeadline(time.Now().Add(dialTimeout))
	defer c.SetDeadline(time.Time{})
	if _, err := c.Write(command); err != nil {
		return nil, explainConnError(err)
	}
	kind, data, err := c.readFrame()
	if err == nil && kind == messageFrame {
		err = errors.New("got a message instead of an answer")
	}
	return data, err
}

// subscribe sends SUB, which creates the topic and channel if necessary. Nothing is delivered until ready is called.
func (c *benchConn) subscribe(topic, channel string) error {
	_, err := c.roundTrip([]byte("SUB " + topic + " " + channel + "\n"))
	return err
}

func (c *benchConn) ready(n int) error {
	_, err := fmt.Fprintf(c, "RDY %d\n", min(n, c.maxRdy))
	return explainConnError(err)
}

// readFrame reads the next answer or message, and answers heartbeats. data is valid until the next call. An error frame is returned as
// an error.
func (c *benchConn) readFrame() (kind uint32, data []byte, err error) {
	for {
		head, err := c.r.Peek(headBytes)
		if err != nil {
			return 0, nil, explainConnError(err)
		}
		size := int64(binary.BigEndian.Uint32(head)) + 4 // the size field does not count its own 4 bytes
		if size < headBytes || size > maxFrameSize {
			return 0, nil, fmt.Errorf("%s does not speak protocol V2 of nsqd (is that its HTTP port?): %q", c.RemoteAddr(), head)
		}
		frame, err := c.readBytes(int(size))
		if err != nil {
			return 0, nil, explainConnError(err)
		}
		kind, data = binary.BigEndian.Uint32(frame[4:]), frame[headBytes:]
		switch {
		case kind == errorFrame:
			return kind, data, explainRefusal(string(data))
		case kind == answerFrame && string(data) == "_heartbeat_":
			if _, err := c.Write([]byte("NOP\n")); err != nil {
				return 0, nil, explainConnError(err)
			}
		default:
			return kind, data, nil
		}
	}
}

// readBytes reads n bytes, without a copy if they fit into the buffer.
func (c *benchConn) readBytes(n int) ([]byte, error) {
	if n > c.r.Size() {
		b, err := io.ReadAll(io.LimitReader(c.r, int64(n))) // allocates only for bytes that really arrive
		if err == nil && len(b) < n {
			err = io.ErrUnexpectedEOF
		}
		return b, err
	}
	b, err := c.r.Peek(n)
	if err == nil {
		_, err = c.r.Discard(n) // the bytes stay until the buffer is filled again
	}
	return b, err
}

// bufferEmpty reports whether no further answer or message is buffered. It answers buffered heartbeats, because readFrame would block after
// them.
func (c *benchConn) bufferEmpty() bool {
	const beat = "\x00\x00\x00\x0f\x00\x00\x00\x00_heartbeat_"
	for c.r.Buffered() >= headBytes {
		next, _ := c.r.Peek(min(c.r.Buffered(), len(beat)))
		switch {
		case !strings.HasPrefix(beat, string(next)):
			return false
		case len(next) < len(beat):
			return true
		}
		_, _ = c.r.Discard(len(beat))
		_, _ = c.Write([]byte("NOP\n")) // a failure shows at the next read
	}
	return true
}

// explainConnError turns a connection error into one that users understand. It returns nil for nil.
func explainConnError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("the server does not answer: %w", err)
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the server closed the connection (its log says why)")
	}
	return fmt.Errorf("lost the connection to the server: %w", err)
}

// The commands.

func appendBody(b []byte, body string) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(body))), body...)
}

func appendPub(b []byte, topic, body string) []byte {
	return appendBody(append(b, "PUB "+topic+"\n"...), body)
}

// appendMpub appends a command that publishes the same body n times.
func appendMpub(b []byte, topic, body string, n int) []byte {
	b = append(b, "MPUB "+topic+"\n"...)
	b = binary.BigEndian.AppendUint32(b, uint32(4+n*(4+len(body))))
	b = binary.BigEndian.AppendUint32(b, uint32(n))
	for range n {
		b = appendBody(b, body)
	}
	return b
}

// appendFin appends a FIN for the data of a message frame.
func appendFin(b, message []byte) []byte {
	b = append(b, "FIN "...)
	b = append(b, message[messageHead:messageHead+messageID]...)
	return append(b, '\n')
}

func benchBody(size int) string {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	return strings.Repeat(letters, size/len(letters)+1)[:size]
}
