package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// This file is a minimal HTTP client: requests are built once, and connections stay open.

func (b *bench) httpFlags(f *cli.Flags, server string) {
	f.Add(&b.address, "http-address", "HTTP `host:port` of "+server, isHostPort)
	f.Add(&b.conns, "conns", "`number` of connections", cli.Positive)
}

func (b *bench) request(method, path, body string) []byte {
	login := ""
	if b.token != "" {
		login = "Authorization: Bearer " + b.token + "\r\n"
	}
	return fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: %s\r\n%sContent-Length: %d\r\n\r\n%s",
		method, path, b.address, cli.UserAgent("bench"), login, len(body), body)
}

// httpConn is an HTTP connection with one request outstanding at a time.
type httpConn struct {
	net.Conn
	r *bufio.Reader
}

func (b *bench) dialHTTP(ctx context.Context) (*httpConn, error) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", b.address)
	if err != nil {
		return nil, fmt.Errorf("connect (is a server there? check --http-address): %w", err)
	}
	c := &httpConn{conn, bufio.NewReaderSize(conn, minReadBuffer)}
	if b.token != "" && c.requiresTLS(b.address) {
		c.Close()
		return nil, explainRefusal("TLS required")
	}
	return c, nil
}

// requiresTLS reports whether the server refuses plain HTTP. It asks without the token, so as not to leak it.
func (c *httpConn) requiresTLS(host string) bool {
	err := c.roundTrip(fmt.Appendf(nil, "GET /info HTTP/1.1\r\nHost: %s\r\n\r\n", host))
	return err != nil && strings.Contains(err.Error(), "TLS_REQUIRED")
}

// forEachHTTPConn opens all connections and runs work on them concurrently.
func (b *bench) forEachHTTPConn(ctx context.Context, work func(ctx context.Context, c *httpConn) error) error {
	return b.forEachConn(ctx, func(ctx context.Context, _ int) error {
		c, err := b.dialHTTP(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		return work(ctx, c)
	})
}

func (c *httpConn) roundTrip(request []byte) error {
	_ = c.SetDeadline(time.Now().Add(dialTimeout))
	if _, err := c.Write(request); err != nil {
		return explainConnError(err)
	}
	return readAnswer(c.r)
}

var errNotFound = errors.New("not found")

func readAnswer(r *bufio.Reader) error {
	answer, err := http.ReadResponse(r, nil)
	if err != nil {
		return explainConnError(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode == http.StatusOK {
		_, err = io.Copy(io.Discard, answer.Body)
		return explainConnError(err)
	}
	body, _ := io.ReadAll(io.LimitReader(answer.Body, 1000))
	if answer.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%w: the server answered %s %s", errNotFound, answer.Status, body)
	}
	return fmt.Errorf("the server answered %s %s", answer.Status, body)
}
