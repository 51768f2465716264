package server

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/pages"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func dialPort(t *testing.T, address string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	noError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	noError(t, c.SetDeadline(time.Now().Add(testkit.Patience)))
	return c
}

// statusOver sends a request, and returns the status of its answer, or 0 if the connection ends.
func statusOver(c net.Conn, request string) int {
	_, _ = io.WriteString(c, request)
	answer, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return 0
	}
	_ = answer.Body.Close()
	return answer.StatusCode
}

func TestAClientWithoutALoginCostsLittle(t *testing.T) {
	t.Parallel()
	users, token := filepath.Join(t.TempDir(), "users"), ""
	noError(t, access.AddToken(users, "viewer", access.Viewer, func(s string) error { token = s; return nil }))
	n := startNode(t, func(o *Options) {
		o.AuthFile, o.AuthClients, o.HTTPSAddress = users, true, "127.0.0.1:0"
		o.TLSCert, o.TLSKey = certtest.New(t).Issue("node")
	})
	a := n.Addresses()

	t.Run("bodies", func(t *testing.T) {
		large := strings.Repeat(" ", 1<<20)
		ports := []http.Handler{n.withMeshAPI(n.nsqdAPI, admin.APIPort{}), n.plainLookupd(), n.admin.Handler(pages.New(n.admin).Handler())}
		for _, route := range routesWithBodies(t, n, token) {
			method, path, _ := strings.Cut(route, " ")
			for _, port := range ports {
				body := strings.NewReader(large)
				req := httptest.NewRequest(method, path+"?topic=t&channel=c&pattern=t", body)
				req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
				req.Header.Set("Cookie", "nsqmesh_form="+strings.Repeat("x", 26))
				port.ServeHTTP(httptest.NewRecorder(), req)
				if read := len(large) - body.Len(); read > 65<<10 {
					t.Errorf("%s reads %d bytes", route, read)
				}
			}
		}
	})

	t.Run("headers", func(t *testing.T) {
		ping := func(lines int) string {
			return "GET /ping HTTP/1.1\r\nHost: x\r\nContent-Length: 9000\r\n" + strings.Repeat("X-Some-Field: some value\r\n", lines) + "\r\n" + strings.Repeat("\n", 9000)
		}
		secure := tls.Client(dialPort(t, a.HTTPS), &tls.Config{InsecureSkipVerify: true})
		for i, c := range []net.Conn{dialPort(t, a.HTTP), dialPort(t, a.LookupHTTP), dialPort(t, a.AdminHTTP), secure} {
			for _, lines := range []int{0, 250, 250, 1000} {
				if status := statusOver(c, ping(lines)); (status == http.StatusOK) != (lines < 1000) {
					t.Errorf("port %d answers %d lines with %d", i, lines, status)
				}
			}
		}
		if status := statusOver(dialPort(t, a.HTTPS), "GET / HTTP/1.0\r\n\r\n"); status != http.StatusBadRequest {
			t.Errorf("plain HTTP at the HTTPS port gets %d", status)
		}
	})

	t.Run("registrations", func(t *testing.T) {
		for size, want := range map[int]string{10_000: `{"`, 20_000: "E_"} {
			c, answer := dialPort(t, a.LookupTCP), make([]byte, 6)
			body := fmt.Sprintf(`{"broadcast_address":"127.0.0.1","tcp_port":%d,"http_port":%d,"version":%q}`,
				portOf(n.listeners.lookupTCP), portOf(n.listeners.lookupHTTP), strings.Repeat("h", size))
			_, _ = fmt.Fprintf(c, "  V1IDENTIFY\n%s%s", binary.BigEndian.AppendUint32(nil, uint32(len(body))), body)
			if _, err := io.ReadFull(c, answer); err != nil || string(answer[4:]) != want {
				t.Errorf("a name of %d bytes gets %q, %v", size, answer, err)
			}
		}
		if strings.Contains(n.log.String(), strings.Repeat("h", 1025)) {
			t.Error("the node has kept the whole name")
		}
	})
}
