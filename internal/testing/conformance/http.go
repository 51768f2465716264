package main

// A minimal HTTP/1.1 client: the request goes out exactly as the case has it,
// redirects are not followed, every request uses its own connection.

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

type httpRequest struct {
	method, addr, path string
	header             []string // "Name: value"
	body               []byte
	hasBody            bool
	chunks             [][]byte // chunked transfer instead of body
	length             string   // Content-Length that differs from the body
	tls                *tls.Config
}

type httpAnswer struct {
	status int
	header http.Header
	body   []byte
	at     time.Time
}

func (r httpRequest) do(timeout time.Duration) (*httpAnswer, error) {
	c, err := net.DialTimeout(network(r.addr), r.addr, timeout)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(timeout))
	if r.tls != nil {
		t := tls.Client(c, r.tls)
		if err := t.Handshake(); err != nil {
			return nil, fmt.Errorf("tls: %w", err)
		}
		c = t
	}
	var b bytes.Buffer
	host := r.addr
	if network(host) == "unix" {
		host = "localhost"
	}
	fmt.Fprintf(&b, "%s %s HTTP/1.1\r\nHost: %s\r\n", r.method, r.path, host)
	given := map[string]bool{}
	for _, h := range r.header {
		name, _, _ := strings.Cut(h, ":")
		given[strings.ToLower(name)] = true
		b.WriteString(h + "\r\n")
	}
	if !given["connection"] {
		b.WriteString("Connection: close\r\n")
	}
	switch {
	case r.chunks != nil:
		b.WriteString("Transfer-Encoding: chunked\r\n\r\n")
		for _, p := range r.chunks {
			fmt.Fprintf(&b, "%x\r\n%s\r\n", len(p), p)
		}
		b.WriteString("0\r\n\r\n")
	case r.length != "":
		fmt.Fprintf(&b, "Content-Length: %s\r\n\r\n%s", r.length, r.body)
	case r.hasBody || r.method == "POST" || r.method == "PUT":
		fmt.Fprintf(&b, "Content-Length: %d\r\n\r\n%s", len(r.body), r.body)
	default:
		b.WriteString("\r\n")
	}
	// The server may answer and close before it has read everything.
	_, werr := c.Write(b.Bytes())
	resp, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: r.method})
	if err != nil {
		if werr != nil {
			err = errors.Join(werr, err)
		}
		return nil, err
	}
	a := &httpAnswer{status: resp.StatusCode, header: resp.Header, at: time.Now()}
	a.body, err = io.ReadAll(resp.Body)
	if err != nil {
		return nil, fmt.Errorf("status %d, then while reading the body: %w", resp.StatusCode, err)
	}
	return a, nil
}
