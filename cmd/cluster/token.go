package cluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strconv"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// LogIn makes the token the secret of AUTH, unless config has one. If flags say how to use TLS for HTTP, it is used for TCP as well, so that
// the token is not sent in the clear there.
func (c *Client) LogIn(config *nsq.Config) {
	if c.token == "" || config.AuthSecret != "" {
		return
	}
	config.AuthSecret, config.LookupdAuthorization = c.token, false // lookups need none, and may be plain HTTP
	if !config.TlsV1 && (c.tls.RootCAs != nil || c.tls.InsecureSkipVerify || len(c.tls.Certificates) > 0) {
		config.TlsV1, config.TlsConfig = true, c.tls
	}
}

// destination returns where to send a request for base, and the token that goes with it.
//
// Anybody who reaches a node can register as an nsqd, so those get no token. A plain port may refuse in favour of HTTPS, and by then the
// token would have been sent in the clear, so it is asked once without.
func (c *Client) destination(ctx context.Context, base *url.URL) (_ *url.URL, token string, err error) {
	if _, registered := c.registered.Load(base.Host); registered || c.token == "" {
		return base, "", nil
	}
	if base.Scheme == "https" {
		return base, c.token, nil
	}
	if known, ok := c.secure.Load(base.String()); ok {
		return known.(*url.URL), c.token, nil
	}
	var info api.LookupInfo
	err = c.requestOnce(ctx, http.MethodGet, base, "", "/info", nil, nil, &info)
	if r, refused := errors.AsType[*statusError](err); refused {
		info.HTTPSPort, err = r.port, nil
	}
	if err != nil {
		return base, "", err
	}
	to := base
	if info.HTTPSPort > 0 {
		to = overHTTPS(base, info.HTTPSPort)
	}
	c.secure.Store(base.String(), to)
	return to, c.token, nil
}

// RoundTrip sends a request to a member of the mesh, with the token.
func (c *Client) RoundTrip(req *http.Request) (*http.Response, error) {
	to, token, err := c.destination(req.Context(), &url.URL{Scheme: req.URL.Scheme, Host: req.URL.Host})
	if err != nil {
		return nil, err
	}
	req = req.Clone(req.Context())
	req.URL.Scheme, req.URL.Host = to.Scheme, to.Host
	setToken(req, token)
	return c.HTTP.Transport.RoundTrip(req)
}

func setToken(req *http.Request, token string) {
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
}

func overHTTPS(base *url.URL, port int) *url.URL {
	secure := *base
	secure.Scheme, secure.Host = "https", net.JoinHostPort(base.Hostname(), strconv.Itoa(port))
	return &secure
}

// noteRegistered remembers which producers are not members of the mesh, if there is a token to keep from them.
func (c *Cluster) noteRegistered(ctx context.Context, producers []Producer) {
	if c.API.token == "" || len(producers) == 0 {
		return
	}
	var mesh api.Mesh
	err := c.Get(ctx, "/mesh", url.Values{"compare": {"false"}}, &mesh)
	if err != nil || len(mesh.Members) == 0 { // a stock nsqlookupd, or a node without gossip: there is no telling
		return
	}
	members := map[string]bool{}
	for _, m := range mesh.Members {
		members[joinPort(m.BroadcastAddress, m.HTTPPort)] = true
	}
	for _, p := range producers {
		if members[p.HTTP()] {
			c.API.registered.Delete(p.HTTP())
		} else {
			c.API.registered.Store(p.HTTP(), true)
		}
	}
}
