package headerlimit

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"testing"
	"time"
)

func TestOnlyAnHTTPClientIsToldThatThePortNeedsTLS(t *testing.T) {
	const told = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
	for request, want := range map[string]string{
		"GET /ping HTTP/1.1\r\n":    told,
		"POST /pub HTTP/1.1\r\n":    told,
		"DELETE /user HTTP/1.1\r\n": told,
		"  V2IDENTIFY\n":            "",
		"\x00\x01\x02\x03\x04":      "",
	} {
		client, accepted := net.Pipe()
		secure := tls.Server(accepted, &tls.Config{})
		server := &http.Server{ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
		go (&secureConn{conn: conn{Conn: secure}, tls: secure, server: server}).ConnectionState()
		if _, err := io.WriteString(client, request); err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(client); string(got) != want {
			t.Errorf("%q is answered with %q, want %q", request, got, want)
		}
	}
}
