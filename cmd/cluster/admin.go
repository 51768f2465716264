package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Admin returns an Admin that runs in this process, so that a command shows what the pages show. It asks the nodes over HTTP, with the
// user's token, as it does inside a node. The caller closes it.
func (c *Cluster) Admin(ctx context.Context, alerts admin.Thresholds) (*admin.Admin, error) {
	var mesh api.Mesh
	var lookupd string
	err := c.tryLookupds(ctx, func(address string) error {
		lookupd = address
		return c.API.Get(ctx, address, "/mesh", url.Values{"compare": {"false"}}, &mesh)
	})
	if IsNotFound(err) {
		return nil, errors.New(lookupd + " is a stock nsqlookupd: name the lookup address of a node of nsqmesh")
	}
	if err != nil {
		return nil, err
	}
	self, err := c.answeringNode(ctx, &Report{Mesh: mesh}, lookupd)
	if err != nil {
		return nil, err
	}
	for i := range mesh.Members {
		c.API.addFallbacks(&mesh.Members[i])
	}
	return admin.New(admin.Options{
		Name: self.Name, Address: self.HTTP, Nsqd: c.API.proxyTo(self.HTTP), Lookupd: c.API.proxyTo(lookupd), Timeout: c.API.HTTP.Timeout,
		TLS: c.API.tls, Members: c.API, Alerts: alerts, Log: slog.New(slog.DiscardHandler),
	}), nil
}

// answeringNode returns the node that has answered at a lookup address. One without gossip is no member, and lists itself as a producer.
func (c *Cluster) answeringNode(ctx context.Context, mesh *Report, lookupd string) (Member, error) {
	if len(mesh.Members) > 0 {
		return mesh.Find(mesh.Self)
	}
	var all lookup
	if err := c.API.Get(ctx, lookupd, "/nodes", nil, &all); err != nil {
		return Member{}, err
	}
	for _, p := range all.Producers {
		if p.RemoteAddress == p.TCP() { // a registered nsqd has the address of its connection there
			return Member{Name: p.HTTP(), HTTP: p.HTTP()}, nil
		}
	}
	return Member{}, errors.New(lookupd + " lists no node of nsqmesh")
}

// proxyTo returns a handler that passes requests on to an API of a node. It switches to HTTPS if the request names a port, as the Admin's
// retry does for nodes that require TLS.
func (c *Client) proxyTo(address string) http.Handler {
	to, err := BaseURL(address)
	if err != nil {
		return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			badGateway(w, req, errors.New("the node has no HTTP port"))
		})
	}
	return &httputil.ReverseProxy{
		Transport: c,
		Rewrite: func(r *httputil.ProxyRequest) {
			to := *to
			if port := r.In.URL.Port(); port != "" {
				to.Scheme, to.Host = "https", net.JoinHostPort(to.Hostname(), port)
			}
			r.SetURL(&to)
		},
		ErrorHandler: badGateway,
	}
}

func badGateway(w http.ResponseWriter, _ *http.Request, err error) {
	w.WriteHeader(http.StatusBadGateway)
	text, _ := json.Marshal(api.Error{Message: err.Error()}) // a string cannot fail
	_, _ = w.Write(text)
}
