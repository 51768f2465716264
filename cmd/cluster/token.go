package cluster

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
)

// LogIn makes the token the secret of AUTH, unless config has one. If flags say how to use TLS for HTTP, it is used for TCP as well.
// Without them a certificate may be impossible to verify, so package client uses TLS only with the nodes that require it.
func (c *Client) LogIn(config *nsq.Config) {
	if c.token == "" || config.AuthSecret != "" {
		return
	}
	config.AuthSecret, config.LookupdAuthorization = c.token, false // lookups need none, and may be plain HTTP
	switch {
	case c.hasTLSFlags && !config.TlsV1:
		config.TlsV1, config.TlsConfig = true, c.tls
	case !c.hasTLSFlags && config.TlsConfig == nil:
		config.TlsConfig = c.tls
	}
}

// anonymous returns the port at a URL for requests without the token. Their contexts limit their time.
func (c *Client) anonymous(base *url.URL) nodehttp.Port {
	return nodehttp.Port{Client: &http.Client{Transport: c.HTTP.Transport}, URL: base.String(), Fallback: c.fallback(base.Host).host}
}

// port returns where to send the requests for an address, with the token that goes there.
//
// Anybody who reaches a node can register as an nsqd, so those get no token. A plain port may refuse in favour of HTTPS, and by then the
// token would have been sent in the clear, so it is asked once without.
func (c *Client) port(ctx context.Context, address string) (nodehttp.Port, error) {
	base, err := BaseURL(address)
	if err != nil {
		return nodehttp.Port{}, err
	}
	port := c.anonymous(base)
	if _, registered := c.registered.Load(base.Host); registered || c.token == "" {
		return port, nil
	}
	if base.Scheme != "https" {
		secure, err := c.httpsPort(ctx, base)
		if err != nil {
			return nodehttp.Port{}, err
		}
		if secure == 0 {
			return c.aroundPlainPort(ctx, base)
		}
		port.URL = nodehttp.OverHTTPS(base, secure).String()
	}
	port.Token = c.token
	return port, nil
}

// aroundPlainPort is port for an address without HTTPS. A node that requires TLS keeps its lookup port plain for stock consumers, and
// has the same API behind the HTTPS port of its nsqd.
func (c *Client) aroundPlainPort(ctx context.Context, plain *url.URL) (nodehttp.Port, error) {
	port := c.anonymous(plain)
	port.Token = c.token
	instead, err := c.insteadOf(ctx, plain)
	if instead == "" {
		return port, err
	}
	nsqd := &url.URL{Scheme: "http", Host: instead}
	secure, err := c.httpsPort(ctx, nsqd)
	if err != nil {
		return nodehttp.Port{}, &noSecureWayError{err, c.anonymous(plain)}
	}
	if secure > 0 {
		port.URL, port.Fallback = nodehttp.OverHTTPS(nsqd, secure).String()+nodehttp.LookupdPath, c.fallback(instead).host
	}
	return port, nil
}

// noSecureWayError says why the token cannot reach a node that requires TLS. Its lookup port answers some requests without one.
type noSecureWayError struct {
	error
	anonymous nodehttp.Port
}

func (e *noSecureWayError) Unwrap() error { return e.error }

// readAnonymously sends a request without the token. If it needs one, the error is e.
func (e *noSecureWayError) readAnonymously(ctx context.Context, r nodehttp.Request, into any) error {
	err := callPort(ctx, e.anonymous, r, into)
	if IsForbidden(err) {
		return e
	}
	return err
}

// insteadOf returns the address of the nsqd API that a plain lookup port refers to, or nothing.
func (c *Client) insteadOf(ctx context.Context, plain *url.URL) (string, error) {
	if known, ok := c.instead.Load(plain.Host); ok {
		return known.(string), nil
	}
	e, err := c.probe(ctx, plain.String(), nil)
	if err != nil {
		return "", err
	}
	return e.Instead, nil
}

// httpsPort returns the port that a plain one refers to, or 0.
func (c *Client) httpsPort(ctx context.Context, plain *url.URL) (int, error) {
	if known, ok := c.secure.Load(plain.Host); ok {
		return known.(int), nil
	}
	resp, err := c.anonymous(plain).Send(ctx, newRequest(http.MethodGet, "/info", nil, nil))
	if err != nil {
		return 0, err
	}
	var info api.LookupInfo
	if err := nodehttp.Read(resp, &info); err != nil && nodehttp.Status(err) == 0 {
		return 0, err
	}
	return c.noteHTTPS(plain, resp, info.HTTPSPort), nil
}

// noteHTTPS records and returns the HTTPS port for an address: the one that has answered in its place, or else the one that it names.
func (c *Client) noteHTTPS(asked *url.URL, resp *http.Response, named int) int {
	if answered := resp.Request.URL; answered.Scheme == "https" {
		named, _ = strconv.Atoi(cmp.Or(answered.Port(), "443"))
	}
	c.secure.Store(asked.Host, named)
	return named
}

// RoundTrip sends a request to a member of the mesh, with the token.
func (c *Client) RoundTrip(req *http.Request) (*http.Response, error) {
	r := nodehttp.Request{Method: req.Method, Target: req.URL.RequestURI(), Header: req.Header}
	if req.Body != nil {
		defer req.Body.Close()
		var err error
		if r.Body, err = io.ReadAll(req.Body); err != nil {
			return nil, err
		}
	}
	port, err := c.port(req.Context(), req.URL.Scheme+"://"+req.URL.Host)
	if err != nil {
		return nil, err
	}
	return port.Send(req.Context(), r)
}

// noteRegistered remembers which producers are not members of the mesh, if there is a token to keep from them.
func (c *Cluster) noteRegistered(ctx context.Context, producers []Producer) {
	if c.API.token == "" || len(producers) == 0 {
		return
	}
	members := map[string]bool{}
	for _, m := range c.Members(ctx) {
		members[HTTPOf(&m)] = true
	}
	if len(members) == 0 { // a stock nsqlookupd, or a node without gossip: there is no telling
		return
	}
	for _, p := range producers {
		if members[p.HTTP()] {
			c.API.registered.Delete(p.HTTP())
		} else {
			c.API.registered.Store(p.HTTP(), true)
		}
	}
}
