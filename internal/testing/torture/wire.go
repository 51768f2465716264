package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"
)

// wire is a bare V2 connection that sends only what the caller asks for. The automatic behaviour of client libraries would hide what a
// node did.
type wire struct {
	net.Conn
	in *bufio.Reader
}

const callPatience = 2 * time.Second

var errSurelyNot = errors.New("nothing was sent")

func dial(address string) (*wire, error) {
	conn, err := net.DialTimeout("tcp", address, callPatience)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errSurelyNot, err)
	}
	w := &wire{conn, bufio.NewReaderSize(conn, 64<<10)}
	_ = conn.SetDeadline(time.Now().Add(callPatience))
	if _, err := conn.Write(nsq.MagicV2); err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: %w", errSurelyNot, err)
	}
	return w, nil
}

// send writes a command at once.
func (w *wire) send(c *nsq.Command) error {
	var b bytes.Buffer
	if _, err := c.WriteTo(&b); err != nil {
		return err
	}
	_ = w.SetWriteDeadline(time.Now().Add(callPatience))
	_, err := w.Write(b.Bytes())
	return err
}

// frame reads the next frame that is not a heartbeat. It answers heartbeats.
func (w *wire) frame(wait time.Duration) (kind int32, data []byte, err error) {
	for {
		_ = w.SetReadDeadline(time.Now().Add(wait))
		if _, err := w.in.Peek(1); err != nil { // a timeout here consumes no input
			return 0, nil, err
		}
		_ = w.SetReadDeadline(time.Now().Add(callPatience))
		kind, data, err = nsq.ReadUnpackedResponse(w.in, 0)
		if err != nil || kind != nsq.FrameTypeResponse || string(data) != "_heartbeat_" {
			return kind, data, err
		}
		if err := w.send(nsq.Nop()); err != nil {
			return 0, nil, err
		}
	}
}

// call sends a command and reads its answer.
func (w *wire) call(c *nsq.Command) error {
	if err := w.send(c); err != nil {
		return err
	}
	kind, data, err := w.frame(callPatience)
	if err == nil && (kind != nsq.FrameTypeResponse || string(data) != "OK") {
		err = fmt.Errorf("unexpected answer: %.100s", data)
	}
	return err
}

// sentNothing reports whether an HTTP call failed without reaching the node.
func sentNothing(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }
