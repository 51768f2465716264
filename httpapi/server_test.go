package httpapi

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener whose connections are in memory.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
}

func newPipes() pipes { return pipes{make(chan net.Conn), make(chan struct{})} }

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}
func (p pipes) Close() error   { close(p.closed); return nil }
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p pipes) dial() net.Conn {
	client, server := net.Pipe()
	p.conns <- server
	return client
}

// serve runs a test in a synctest bubble with a server for the handler, or for a node if that is nil.
func serve(t *testing.T, h http.Handler, test func(t *testing.T, n *testNode, server *http.Server, l pipes)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n, l := newTestNode(t), newPipes()
		if h == nil {
			h = n.api
		}
		server := NewServer(h, slog.New(slog.DiscardHandler))
		go func() { _ = server.Serve(l) }()
		defer server.Close()
		test(t, n, server, l)
	})
}

func publishRequest(uri, body string) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: x:4151\r\nUser-Agent: test\r\nContent-Length: %d\r\n\r\n%s", uri, len(body), body)
}

// roundTrip sends a request and returns the answer, which is short.
func roundTrip(t *testing.T, c net.Conn, request string) string {
	t.Helper()
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	answer := make([]byte, 4096)
	n, err := c.Read(answer)
	if err != nil {
		t.Fatal(err)
	}
	return string(answer[:n])
}

func wantAnswer(t *testing.T, got, want string) {
	t.Helper()
	if !strings.HasPrefix(got, "HTTP/1.1 "+want) {
		t.Errorf("answer is %q, want %s", got, want)
	}
}

func TestIdlePublisherStaysConnected(t *testing.T) {
	serve(t, nil, func(t *testing.T, _ *testNode, _ *http.Server, l pipes) {
		c := l.dial()
		for range 3 {
			wantAnswer(t, roundTrip(t, c, publishRequest("/pub?topic=t", "one")), "200")
			time.Sleep(10 * requestTimeout)
		}
		body := publishRequest("/pub?topic=t", "a body to wait")
		for _, piece := range []string{body[:len(body)-4], body[len(body)-4 : len(body)-2]} {
			if _, err := io.WriteString(c, piece); err != nil {
				t.Fatal(err)
			}
			time.Sleep(requestTimeout / 3)
		}
		wantAnswer(t, roundTrip(t, c, body[len(body)-2:]), "200")
	})
}

func TestSlowBodyTimesOut(t *testing.T) {
	for _, begin := range []string{
		"POST /pub?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n",
		"POST /pub?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: 100000\r\n\r\n",
		"POST /mpub?topic=t HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n3e8\r\n",
	} {
		serve(t, nil, func(t *testing.T, _ *testNode, _ *http.Server, l pipes) {
			c := l.dial()
			start := time.Now()
			var client sync.WaitGroup
			defer client.Wait()
			client.Go(func() {
				for _, err := io.WriteString(c, begin); err == nil; _, err = c.Write([]byte("x")) {
					time.Sleep(time.Second)
				}
			})
			_, err := io.ReadAll(c)
			if took, most := time.Since(start), bodyTimeout(unknownBody); err != nil || took < requestTimeout || took > most+time.Second {
				t.Errorf("%q ended after %v with %v", begin, took, err)
			}
		})
	}
}

func TestSlowHeaderTimesOut(t *testing.T) {
	for before := range 2 {
		serve(t, nil, func(t *testing.T, _ *testNode, _ *http.Server, l pipes) {
			c := l.dial()
			for range before {
				wantAnswer(t, roundTrip(t, c, publishRequest("/pub?topic=t", "one")), "200")
			}
			start := time.Now()
			if _, err := io.WriteString(c, "POST /pub?to"); err != nil {
				t.Fatal(err)
			}
			_, err := io.ReadAll(c)
			if took := time.Since(start); err != nil || took != readHeaderTimeout {
				t.Errorf("after %d publishes it ended after %v with %v", before, took, err)
			}
		})
	}
}

// The timeout covers reading the body, not handling the request.
func TestRequestMayTakeLongOnceItHasArrived(t *testing.T) {
	slow := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, err := io.ReadAll(req.Body)
		select {
		case <-req.Context().Done():
			err = req.Context().Err()
		case <-time.After(10 * requestTimeout):
		}
		fmt.Fprintf(w, "%s %v", body, err)
	})
	serve(t, slow, func(t *testing.T, _ *testNode, _ *http.Server, l pipes) {
		c := l.dial()
		for _, body := range []string{"much to do", "", "more"} {
			if got := roundTrip(t, c, publishRequest("/move", body)); !strings.HasSuffix(got, body+" <nil>") {
				t.Errorf("answer is %q", got)
			}
		}
	})
}

func TestShutdownAnswersPublishInProgress(t *testing.T) {
	for before := range 2 {
		serve(t, nil, func(t *testing.T, n *testNode, server *http.Server, l pipes) {
			c := l.dial()
			for range before {
				wantAnswer(t, roundTrip(t, c, publishRequest("/pub?topic=t", "one")), "200")
			}
			request := publishRequest("/pub?topic=t", "last")
			if _, err := io.WriteString(c, request[:len(request)-2]); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			stopped := make(chan error)
			go func() { stopped <- server.Shutdown(t.Context()) }()
			time.Sleep(time.Second)
			wantAnswer(t, roundTrip(t, c, request[len(request)-2:]), "200")
			if err := <-stopped; err != nil {
				t.Error(err)
			}
			if got := n.messages(t, "t"); !slices.Contains(got, "last") {
				t.Errorf("messages are %q", got)
			}
		})
	}
}
