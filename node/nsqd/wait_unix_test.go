//go:build unix

package nsqd

import (
	"io"
	"net"
	"testing"
	"time"
)

// socketPair returns both ends of a TCP connection.
func socketPair(t *testing.T) (conn, client net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	conn, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(); client.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return conn, client
}

func TestAnIdleConsumerHasLeftOnceAllItsInputIsRead(t *testing.T) {
	conn, client := socketPair(t)
	hasLeft := func() bool { return (&consumer{socket: newWaiter(conn)}).hasLeft() }
	if hasLeft() {
		t.Error("a client that is connected has left")
	}
	io.WriteString(client, "NOP\n")
	if client.Close(); hasLeft() {
		t.Error("a client has left before its last command was read")
	}
	if got, err := io.ReadAll(conn); string(got) != "NOP\n" || err != nil || !hasLeft() {
		t.Errorf("read %q (%v) and left=%v, want the whole command and true", got, err, hasLeft())
	}
}
