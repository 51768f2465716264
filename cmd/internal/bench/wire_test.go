package bench

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
)

// cannedConn is a connection that reads fixed input and records what is written.
type cannedConn struct {
	net.Conn
	input io.Reader
	sent  bytes.Buffer
}

func (c *cannedConn) Read(b []byte) (int, error)  { return c.input.Read(b) }
func (c *cannedConn) Write(b []byte) (int, error) { return c.sent.Write(b) }
func (c *cannedConn) Close() error                { return nil }
func (c *cannedConn) RemoteAddr() net.Addr        { return new(net.TCPAddr) }

func connReading(input string) (*benchConn, *cannedConn) {
	c := &cannedConn{input: strings.NewReader(input)}
	return &benchConn{Conn: c, r: bufio.NewReaderSize(c, 64)}, c
}

func frameOf(kind byte, data string) string {
	return string(appendBody(nil, "\x00\x00\x00"+string(kind)+data))
}

func TestBenchCommandsOnTheWire(t *testing.T) {
	for name, c := range map[string]struct{ got, want string }{
		"PUB":  {string(appendPub(nil, "t", "hi")), "PUB t\n\x00\x00\x00\x02hi"},
		"MPUB": {string(appendMpub(nil, "t", "hi", 2)), "MPUB t\n\x00\x00\x00\x10\x00\x00\x00\x02\x00\x00\x00\x02hi\x00\x00\x00\x02hi"},
		"FIN":  {string(appendFin(nil, []byte("TTTTTTTTAA0123456789abcdefbody"))), "FIN 0123456789abcdef\n"},
	} {
		if c.got != c.want {
			t.Errorf("%s is %q, want %q", name, c.got, c.want)
		}
	}
}

func TestBenchReadsFrames(t *testing.T) {
	long := strings.Repeat("x", 1000) // longer than the buffer
	c, sent := connReading(frameOf(0, "OK") + frameOf(0, "_heartbeat_") + frameOf(2, long) + frameOf(2, "") +
		frameOf(1, "E_BAD_TOPIC x") + "\x00\x00")
	for _, want := range []struct {
		kind uint32
		data string
	}{{answerFrame, "OK"}, {messageFrame, long}, {messageFrame, ""}} {
		kind, data, err := c.readFrame()
		if err != nil || kind != want.kind || string(data) != want.data {
			t.Fatalf("got %d %.20q %v, want %d %.20q", kind, data, err, want.kind, want.data)
		}
	}
	if sent.sent.String() != "NOP\n" {
		t.Errorf("answered a heartbeat with %q, want NOP", sent.sent.String())
	}
	if _, _, err := c.readFrame(); err == nil || !strings.Contains(err.Error(), "E_BAD_TOPIC x") {
		t.Errorf("for an error frame got %v, want E_BAD_TOPIC", err)
	}
	if _, _, err := c.readFrame(); err == nil || !strings.Contains(err.Error(), "closed the connection") {
		t.Errorf("at the end of input got %v, want a closed connection", err)
	}
}

// A heartbeat behind the last answer must not delay that answer.
func TestBufferedHeartbeatDoesNotBlockReading(t *testing.T) {
	beat := frameOf(0, "_heartbeat_")
	for input, drained := range map[string]bool{
		"": true, beat: true, beat + beat: true, beat[:10]: true, beat + frameOf(0, "OK"): false, frameOf(2, "message"): false,
	} {
		c, sent := connReading(frameOf(0, "OK") + input)
		if _, _, err := c.readFrame(); err != nil {
			t.Fatal(err)
		}
		if got := c.bufferEmpty(); got != drained || sent.sent.Len() != strings.Count(input, beat)*len("NOP\n") {
			t.Errorf("before %q: bufferEmpty is %v, want %v; sent %q", input, got, drained, sent.sent.String())
		}
	}
}

func FuzzBenchFrame(f *testing.F) {
	f.Add(frameOf(0, "OK") + frameOf(2, "TTTTTTTTAA0123456789abcdefbody"))
	f.Add("HTTP/1.1 400")
	f.Add("\x00\x00\x00\x00")
	f.Add("\xff\xff\xff\xff\x00\x00\x00\x00")
	f.Fuzz(func(t *testing.T, input string) {
		c, _ := connReading(input)
		for read := 0; ; {
			_, data, err := c.readFrame()
			if err != nil {
				return
			}
			if read += headBytes + len(data); read > len(input) {
				t.Fatal("read more than there was")
			}
		}
	})
}

// On a shared machine, the client's CPU time is taken from the server.
func TestBenchClientAllocatesNothingPerMessage(t *testing.T) {
	message := frameOf(2, "TTTTTTTTAA0123456789abcdefbody")
	c := &benchConn{r: bufio.NewReaderSize(strings.NewReader(strings.Repeat(message, 5000)), minReadBuffer)}
	fins := make([]byte, 0, 64)
	if n := testing.AllocsPerRun(1000, func() {
		_, data, err := c.readFrame()
		if err != nil {
			t.Fatal(err)
		}
		fins = appendFin(fins[:0], data)
	}); n != 0 {
		t.Errorf("got %v allocations per message, want 0", n)
	}
}
