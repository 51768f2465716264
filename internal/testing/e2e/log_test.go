package e2e

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// fullPipe returns a pipe on which the next write blocks.
func fullPipe(t *testing.T) *os.File {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(read.Close(), write.Close()) })
	raw, _ := write.SyscallConn()
	raw.Control(func(fd uintptr) {
		for err == nil { // the pipe does not block until it is given to a process
			_, err = syscall.Write(int(fd), make([]byte, 512))
		}
	})
	return write
}

func TestNodeServesAndStopsWhileNobodyReadsItsLog(t *testing.T) {
	t.Parallel()
	p := newNode(t, t.TempDir(), "--log-prefix="+strings.Repeat("x", 100_000)) // so that few lines fill the buffer
	p.output = fullPipe(t)
	p.start()
	for range 10 {
		post(t, p.nsqd("/topic/create?topic=brief"), "")
		post(t, p.nsqd("/topic/delete?topic=brief"), "")
	}
	post(t, p.nsqd("/pub?topic=orders"), "kept")
	if !regexp.MustCompile(`\nnsqmesh_log_lines_dropped_total [1-9]`).MatchString(get(t, p.nsqd("/metrics"))) {
		t.Error("no dropped line is counted")
	}
	p.Signal(syscall.SIGTERM)
	p.Await()
	p.output = nil
	p.start("--log-prefix=")
	if topics := p.stats(); len(topics) != 1 || topics[0].Depth != 1 {
		t.Errorf("after a restart the node has %+v, want one message", topics)
	}
}

func TestDaemonsExitWhileNobodyReadsTheirLog(t *testing.T) {
	t.Parallel()
	daemons := map[string]*testkit.Process{"nsqd": {}, "nsqlookupd": {}, "nsqadmin": {}}
	for name, p := range daemons {
		cmd := exec.Command(program, name, "--config="+t.TempDir()+"/missing")
		log := fullPipe(t)
		cmd.Stdout, cmd.Stderr = log, log
		p.Launch(t, cmd)
		t.Cleanup(p.End)
	}
	for name, p := range daemons {
		if p.Await(); p.Cmd.ProcessState.ExitCode() != 1 {
			t.Errorf("%s ended with %v, want status 1", name, p.Cmd.ProcessState)
		}
	}
}

// sendAndHangUp sends text to a port, and waits until the node hangs up.
func sendAndHangUp(t *testing.T, address, text string) {
	conn := dialTCP(t, address)
	defer conn.Close()
	io.WriteString(conn, text)
	conn.CloseWrite()
	io.Copy(io.Discard, conn)
}

func dialTCP(t *testing.T, address string) *net.TCPConn {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(testkit.Patience))
	return conn.(*net.TCPConn)
}

func TestEveryPortIgnoresProbesAndNamesAProxyHeader(t *testing.T) {
	t.Parallel()
	for version, header := range map[string]string{
		"v1": "PROXY TCP4 192.0.2.7 192.0.2.8 40000 4150\r\n",
		"v2": "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00",
	} {
		t.Run(version, func(t *testing.T) {
			flags := newSecuredMesh(t, certtest.New(t)).flags()
			p := startNode(t, t.TempDir(), append(flags, "--lookup-tcp-address=127.0.0.1:0")...)
			a := p.addr
			all := []string{a.TCP, a.HTTP, a.HTTPS, a.LookupTCP, a.LookupHTTP, a.LookupHTTPS, a.AdminHTTP, a.Gossip, a.Cluster}
			for _, address := range all {
				reset := dialTCP(t, address)
				reset.SetLinger(0)
				reset.Close()
				sendAndHangUp(t, address, "")
				sendAndHangUp(t, address, header)
				sendAndHangUp(t, address, header)
			}
			p.stop()
			log := p.Log.String()
			for _, address := range all {
				warning := regexp.MustCompile(`WARNING: .*PROXY protocol.* address=` + address + " ")
				if n := len(warning.FindAllString(log, -1)); n != 1 {
					t.Errorf("%d warnings name the header at %s, want 1", n, address)
				}
			}
			if noise := regexp.MustCompile(`.*(: EOF|reset by peer|label|E_BAD_PROTOCOL).*`).FindString(log); noise != "" {
				t.Errorf("the log has %q", noise)
			}
			if n := strings.Count(log, "TLS handshake error"); n != 3 {
				t.Errorf("%d handshakes are logged, want one for each HTTPS port", n)
			}
		})
	}
}

func TestAWrongPortIsNamed(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), append(newSecuredMesh(t, certtest.New(t)).flags(), "--lookup-tcp-address=127.0.0.1:0")...)
	a := p.addr
	all := []string{a.TCP, a.HTTP, a.HTTPS, a.LookupTCP, a.LookupHTTP, a.LookupHTTPS, a.AdminHTTP, a.Gossip, a.Cluster}
	secure := []string{a.HTTPS, a.LookupHTTPS, a.AdminHTTP}
	clients := []struct {
		sends, logged, hint string
		unnamedAt           []string
	}{
		{"  V2AUTH\n\x00\x00\x00\x06hidden", `  V2AUTH\n`, "--tcp-address", []string{a.TCP}},
		{"  V1PING\n", `  V1PING\n`, "--lookup-tcp-address", []string{a.LookupTCP}},
		{"POST /pub?topic=t HTTP/1.0\r\n\r\n", "POST /pub", "--http-address", append(secure, a.HTTP)},
		{"GET /lookup?topic=t HTTP/1.0\r\n\r\n", "GET /lookup", "--lookup-http-address", append(secure, a.LookupHTTP)},
		{"\x16\x03\x01\x00\x00", `\x16\x03`, "https-address", append(secure, a.Cluster)},
		{"\xf4\x01x\x06", `\xf4`, "--gossip-address", []string{a.Gossip}},
		{"\x00\x00\x00\x05\x01NSQM", `\x01NSQM`, "--cluster-address", []string{a.Cluster}},
	}
	for _, address := range append(all, all...) {
		for _, c := range clients {
			sendAndHangUp(t, address, c.sends)
		}
	}
	sendAndHangUp(t, a.TCP, "AMQP")
	sendAndHangUp(t, a.LookupTCP, "AMQP")
	p.stop()
	log := p.Log.String()
	for _, address := range all {
		for _, c := range clients {
			warning := regexp.MustCompile("wrong port.*" + c.hint + ".*" + regexp.QuoteMeta(c.logged) + ".* address=" + address + " ")
			if n := len(warning.FindAllString(log, -1)); n > 1 || (n == 0) != slices.Contains(c.unnamedAt, address) {
				t.Errorf("%d warnings name %s for %q at %s", n, c.hint, c.sends, address)
			}
		}
	}
	if strings.Count(log, "AMQP") != 2 || strings.Contains(log, "hidden") {
		t.Error("the log must show the magic of an unknown protocol, and no secret")
	}
}
