//go:build unix

package nsqd

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

func TestSmallWritesFillASocketUntilTheDeadlineAndLoseNothing(t *testing.T) {
	conn, client := socketPair(t)
	w := writerFor(conn, newWaiter(conn))
	var sent []byte
	for frame := make([]byte, maxQuickBytes-1); ; {
		rand.Read(frame)
		conn.SetWriteDeadline(time.Now().Add(50 * time.Millisecond))
		n, err := w.Write(frame)
		sent = append(sent, frame[:n]...)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if n != len(frame) || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(frame), err)
		}
	}
	conn.Close()
	if got, err := io.ReadAll(client); !bytes.Equal(got, sent) || err != nil {
		t.Errorf("read %d bytes (%v) that differ from the %d written", len(got), err, len(sent))
	}
	if _, err := w.Write(okFrame); !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v from a closed connection, want net.ErrClosed", err)
	}
}
