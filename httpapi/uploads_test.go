package httpapi

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node"
)

// withOneUploadAtATime runs a test for announced and for chunked bodies. The server takes an hour to store those for
// /slow, and sends back those for /echo. start sends a request but for some last bytes.
func withOneUploadAtATime(t *testing.T, test func(t *testing.T, start func(path string, size, missing int) net.Conn)) {
	store := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch body, err := readBody(req, 1<<20); {
		case err != nil:
			w.WriteHeader(http.StatusBadRequest)
		case req.URL.Path == "/slow":
			time.Sleep(time.Hour)
		case req.URL.Path == "/echo":
			_, _ = io.WriteString(w, body)
		}
	})
	for _, form := range []string{"Content-Length: %d\r\n\r\n%s", "Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n"} {
		serve(t, CountUploads(store, new(node.Uploads), 1<<20), func(t *testing.T, _ *testNode, _ *http.Server, l pipes) {
			test(t, func(path string, size, missing int) net.Conn {
				c, request := l.dial(), fmt.Sprintf("POST %s HTTP/1.1\r\nHost: x\r\n"+form, path, size, strings.Repeat("x", size))
				go func() { _, _ = io.WriteString(c, request[:len(request)-missing]) }()
				synctest.Wait()
				return c
			})
		})
	}
}

func wantOKAfter(t *testing.T, c net.Conn, least, most time.Duration) {
	t.Helper()
	began, answer := time.Now(), make([]byte, 4096)
	n, _ := c.Read(answer)
	wantAnswer(t, string(answer[:n]), "200")
	if took := time.Since(began); took < least || took > most {
		t.Errorf("the answer took %v, want %v to %v", took, least, most)
	}
}

func TestOnlyLargeBodiesWaitAndBeyondTheirTimeout(t *testing.T) {
	withOneUploadAtATime(t, func(t *testing.T, start func(string, int, int) net.Conn) {
		first, second := start("/slow", 200_000, 0), start("/", 200_000, 0)
		wantOKAfter(t, start("/", node.SmallBody-1, 0), 0, 0)
		wantOKAfter(t, start("/fail?body=trace", 200_000, 0), 0, 0)
		wantOKAfter(t, second, time.Hour, time.Hour)
		wantOKAfter(t, first, 0, 0)
	})
}

func TestAStallBeforeTheLastByteMakesWay(t *testing.T) {
	withOneUploadAtATime(t, func(t *testing.T, start func(string, int, int) net.Conn) {
		stalled := start("/", 200_000, 1)
		wantOKAfter(t, start("/", 200_000, 0), time.Second, 5*time.Second)
		if answer, _ := io.ReadAll(stalled); len(answer) > 0 {
			t.Errorf("the stalled upload got %q", answer)
		}
	})
}

func TestAnUploadWhoseAnswerIsNotReadMakesWay(t *testing.T) {
	withOneUploadAtATime(t, func(t *testing.T, start func(string, int, int) net.Conn) {
		start("/echo", 200_000, 0)
		wantOKAfter(t, start("/", 200_000, 0), time.Second, 5*time.Second)
	})
}
