// Package nodehttp is the one HTTP client for nodes and stock daemons. Nodes ask each other with it, and commands ask nodes.
//
// A Port knows how to reach an API: at a second host if the first fails (dial.go), over HTTPS if it requires that, and with which token
// (token.go).
// Call sends a request and decodes the answer (call.go). entry.go has what a command and its node agree on.
package nodehttp

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
)

// Port is one HTTP API of one node.
type Port struct {
	Client *http.Client

	// URL is the base to which the target of each request is appended.
	URL string

	// Fallback is the host to dial if that of URL cannot be reached. It may be empty.
	Fallback string

	// Header is added to every request.
	Header http.Header

	// Token is the bearer token, or empty for anonymous requests.
	Token string

	// Guard decides whether and how Token is sent. If it is nil, the token goes to URL.
	Guard *TokenGuard

	// Member tells Guard that the server may be given the token; see Recipient.Member.
	Member bool
}

// anonymousAt returns another port of the same node, without the token.
func (p Port) anonymousAt(url string) Port {
	p.URL, p.Token = url, ""
	return p
}

// Request is a request to a Port. It can be sent more than once.
type Request struct {
	Method string

	// Target holds the path and the query.
	Target string

	// Node is the id of the only node that may carry it out. If it is empty, any may.
	Node string

	Header http.Header
	Body   []byte
}

// maxRefusal limits the body of an answer with the status 403, in bytes.
const maxRefusal = 64 << 10

// Send sends a request, and repeats it over HTTPS if the node requires that. The caller closes the body of the response.
func (p Port) Send(ctx context.Context, r Request) (*http.Response, error) {
	to, err := url.Parse(p.URL + r.Target)
	if err != nil {
		return nil, err
	}
	if p.Token != "" && p.Guard != nil {
		return p.Guard.send(ctx, p, to, r)
	}
	return p.sendOrUpgrade(ctx, to, r)
}

// sendOrUpgrade sends a request, and repeats it over HTTPS if the answer is a 403 that names an HTTPS port.
func (p Port) sendOrUpgrade(ctx context.Context, to *url.URL, r Request) (*http.Response, error) {
	resp, err := p.sendTo(ctx, to, r)
	if err != nil || resp.StatusCode != http.StatusForbidden || to.Scheme == "https" {
		return resp, err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxRefusal))
	resp.Body.Close()
	if err != nil {
		return nil, fmt.Errorf("read answer: %w", err)
	}
	if port := parseStatusError(resp.StatusCode, body).HTTPSPort; port > 0 {
		return p.sendTo(ctx, OverHTTPS(to, port), r)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}

// sendTo sends a request to a URL with the port's headers and token, without asking the Guard.
func (p Port) sendTo(ctx context.Context, to *url.URL, r Request) (*http.Response, error) {
	req, err := http.NewRequestWithContext(context.WithValue(ctx, fallbackKey{}, p.Fallback), r.Method, to.String(), bytes.NewReader(r.Body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	maps.Copy(req.Header, p.Header)
	maps.Copy(req.Header, r.Header)
	if p.Token != "" {
		req.Header.Set("Authorization", "Bearer "+p.Token)
	}
	if r.Node != "" {
		req.Header.Set(NodeHeader, r.Node)
	}
	resp, err := p.Client.Do(req)
	if err != nil {
		return nil, err
	}
	return r.checkAddressee(resp)
}

// OverHTTPS returns the same URL at an HTTPS port of its host.
func OverHTTPS(plain *url.URL, port int) *url.URL {
	secure := *plain
	secure.Scheme, secure.Host = "https", net.JoinHostPort(plain.Hostname(), strconv.Itoa(port))
	return &secure
}

// LocalCaller is the RemoteAddr of the requests of InProcess. No connection has that address.
const LocalCaller = "admin"

// InProcess returns a client that calls a handler instead of the network.
func InProcess(h http.Handler) *http.Client { return &http.Client{Transport: inProcess{h}} }

type inProcess struct{ handler http.Handler }

func (p inProcess) RoundTrip(req *http.Request) (*http.Response, error) {
	req = new(*req)
	req.RequestURI, req.RemoteAddr = req.URL.RequestURI(), LocalCaller
	w := &recorder{header: http.Header{}, status: http.StatusOK}
	p.handler.ServeHTTP(w, req)
	return &http.Response{StatusCode: w.status, Header: w.header, ContentLength: int64(w.Len()), Body: io.NopCloser(w)}, nil
}

// recorder keeps the response of a handler.
type recorder struct {
	bytes.Buffer
	header http.Header
	status int
}

func (w *recorder) Header() http.Header    { return w.header }
func (w *recorder) WriteHeader(status int) { w.status = status }
