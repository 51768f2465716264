package cluster

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// entry is a port that the user has named. Its Port is empty for a stock daemon, which forwards nothing.
type entry struct {
	nodehttp.Entry
	url string
}

// lookupd returns the base URL of the lookup API at a probed port. A lookup port or a stock daemon serves it at the
// root, and a node's other HTTP ports serve it under a path prefix.
func (e *entry) lookupd() string {
	if e.Port == "" || e.Port == nodehttp.LookupdPort {
		return e.url
	}
	return e.url + nodehttp.LookupdPath
}

// probe asks which kind of port an address is. It sends no token. Any unexpected answer means a stock daemon.
func (c *Client) probe(ctx context.Context, address string, query url.Values) (*entry, error) {
	base, err := BaseURL(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	r := newRequest(http.MethodGet, nodehttp.EntryPath, query, nil)
	resp, err := c.anonymous(base).Send(ctx, r)
	if err != nil {
		return nil, explainError(address, r, err)
	}
	e := &entry{url: base.String()}
	err = nodehttp.Read(resp, &e.Entry)
	if err != nil || e.Port == "" {
		return &entry{url: address}, nil
	}
	return e, nil
}

// entry finds out which kind of HTTP port an address is, and caches the answer.
func (c *Cluster) entry(ctx context.Context, address string) (*entry, error) {
	if known, ok := c.entries.Load(address); ok {
		return known.(*entry), nil
	}
	e, err := c.API.probe(ctx, address, nil)
	if err == nil {
		c.entries.Store(address, e)
	}
	return e, err
}

// atLookupd calls do with the URL of the lookup API behind address, which may be any HTTP port of a node.
func (c *Cluster) atLookupd(ctx context.Context, address string, do func(lookupd string) error) error {
	return c.outages.try(ctx, address, func() error {
		e, err := c.entry(ctx, address)
		if err != nil {
			return err
		}
		err = do(e.lookupd())
		if err != nil && nodehttp.Status(err) == 0 {
			c.entries.Delete(address) // the node is down, and may come back as another release
		}
		return err
	})
}

// getAt sends a GET to the lookup API behind one address, and tries no other.
func (c *Cluster) getAt(ctx context.Context, address, path string, query url.Values, into any) error {
	return c.atLookupd(ctx, address, func(lookupd string) error {
		return c.API.direct(ctx, lookupd, newRequest(http.MethodGet, path, query, nil), into)
	})
}

// findGateway probes the user's addresses until one answers, and returns a port that forwards requests to the other
// members. It returns nil if only a stock daemon has answered.
func (c *Cluster) findGateway(ctx context.Context) (*entry, error) {
	err := c.tryLookupds(ctx, func(string) error { return nil })
	return c.gateway(ctx), err
}

// gateway returns the first of the user's addresses that is known to be an nsqmesh node, and so can forward requests to
// the other members. It skips stock daemons and addresses that are not probed yet, and may return nil.
func (c *Cluster) gateway(ctx context.Context) *entry {
	for _, address := range c.Lookupds {
		known, _ := c.entries.Load(address)
		e, _ := known.(*entry)
		if e == nil || e.Port == "" {
			continue
		}
		if e.Instead == "" {
			return e
		}
		// This port serves only a part of the API, and names a better one.
		if fullAPI, err := c.entry(ctx, e.Instead); err == nil && fullAPI.Port != "" {
			return fullAPI
		}
		return e
	}
	return nil
}

// toNsqd sends a request to the nsqd API of a node, directly or through the gateway, the node that the user named. The
// gateway may be all that is reachable from here, while the direct route also works for stock nsqds and after the
// gateway has gone. After a failure it tries the other route, and prefers that from then on.
func (c *Client) toNsqd(ctx context.Context, address string, r nodehttp.Request, into any) error {
	r.Node = nodehttp.NodeOf(ctx)
	var gateway *entry
	if c.mesh != nil {
		gateway = c.mesh.gateway(ctx)
	}
	if gateway == nil {
		return c.call(ctx, address, r, into)
	}
	routes := [2]string{gateway.url + nodehttp.NsqdPath + url.PathEscape(address), address}
	preferred, failedBefore := c.preferred.Load(address)
	directFirst := preferred == address
	if !failedBefore {
		directFirst = len(c.tls.Certificates) > 0 // a gateway cannot forward a client certificate
	}
	if directFirst {
		routes[0], routes[1] = routes[1], routes[0]
	}
	var err, cause error
	for i, route := range routes {
		err = unwrapGatewayError(c.call(ctx, route, r, into))
		if err == nil || nodehttp.Status(err) != 0 { // the node has answered
			return err
		}
		c.preferred.Store(address, routes[1-i])
		if errors.Is(err, nodehttp.ErrWrongNode) {
			cause = err
		}
		if !mayRetry(r, err) {
			return err
		}
	}
	return cmp.Or(cause, err) // a wrong address also explains why the other route has failed
}

// mayRetry reports whether a failed request is safe to send again: it never arrived, or is a GET that did not time out.
func mayRetry(r nodehttp.Request, err error) bool {
	_, notPassed := errors.AsType[notPassedError](err)
	return notPassed || nodehttp.NeverArrived(err) || (r.Method == http.MethodGet && !errors.Is(err, context.DeadlineExceeded))
}

type notPassedError struct{ error }

func (e notPassedError) Unwrap() error { return e.error }

// unwrapGatewayError strips the HTTP status from the error with which a forwarding node, the gateway, reports that it
// could not reach the target node. Callers would otherwise take that status for the target's answer.
func unwrapGatewayError(err error) error {
	report, ok := errors.AsType[*nodehttp.StatusError](err)
	switch {
	case ok && report.Message == nodehttp.NotPassed && report.Reason == nodehttp.ErrWrongNode.Error():
		return notPassedError{nodehttp.ErrWrongNode}
	case ok && report.Message == nodehttp.NotPassed:
		return notPassedError{errors.New(report.Reason)}
	case ok && report.Message == nodehttp.NoAnswer:
		return errors.New(report.Reason)
	}
	return err
}
