package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// A node that answers for the mesh may wait for a silent one several times in a row, and needs time of its own.
const (
	waitsInView = 3
	viewTime    = 10 * time.Second
	changeTime  = 5 * time.Minute
)

// View sends a GET to the admin API below /api/v1, which returns fresh data of the whole mesh, as in the web UI.
func (c *Cluster) View(ctx context.Context, path string, query url.Values, into any) error {
	r := newRequest(http.MethodGet, nodehttp.API+path, query, nil)
	known := c.adminAPI.Load() != nil
	err := c.callAdminAPI(ctx, r, viewTime, into)
	if known && c.adminAPI.Load() == nil { // the cached node has gone, and another address may answer
		return c.callAdminAPI(ctx, r, viewTime, into)
	}
	return err
}

// Do posts a request as JSON to a path below /api/v1.
func (c *Cluster) Do(ctx context.Context, path string, request, into any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.callAdminAPI(ctx, newRequest(http.MethodPost, nodehttp.API+path, nil, body), changeTime, into)
}

// InsistOnNode makes View and Do use a node's admin API, and never fall back to running that API in this process.
// Changes of users need a node, because they spread over the links between nodes.
func (c *Cluster) InsistOnNode(ctx context.Context) error {
	gateway, err := c.findGateway(ctx)
	if err != nil || gateway == nil {
		return cmp.Or(err, ErrStock)
	}
	port, err := c.API.port(ctx, gateway.url)
	if err == nil {
		c.adminAPI.Store(&port)
	}
	return err
}

// callAdminAPI sends a request to the admin API, and keeps using the same node until that fails to answer. The timeout
// lets that node wait for silent members several times, and adds processingTime for its own work.
func (c *Cluster) callAdminAPI(ctx context.Context, r nodehttp.Request, processingTime time.Duration, into any) error {
	adminAPI := c.adminAPI.Load()
	if adminAPI == nil {
		found, err := c.findAdminAPI(ctx)
		if err != nil {
			return err
		}
		adminAPI = &found
		c.adminAPI.Store(adminAPI)
	}
	ctx, cancel := context.WithTimeout(ctx, waitsInView*c.API.timeout()+processingTime)
	defer cancel()
	r.Header = http.Header{nodehttp.FreshHeader: {c.API.timeout().String()}}
	err := unwrapGatewayError(adminAPI.Call(ctx, r, into))
	if err != nil && nodehttp.Status(err) == 0 { // no answer, so the next call looks for another node
		c.adminAPI.Store(nil)
		c.entries.Clear()
	}
	return explainCertificate(asRefusal(err))
}

// findAdminAPI returns where to send requests for the whole mesh. That is the node that the user named, if it can query
// all others. Otherwise, as for stock daemons, the admin API runs in this process.
func (c *Cluster) findAdminAPI(ctx context.Context) (nodehttp.Port, error) {
	if len(c.Named) == 0 {
		gateway, err := c.findGateway(ctx)
		if err != nil {
			return nodehttp.Port{}, err
		}
		if gateway != nil && c.canAnswerForMesh(ctx, gateway) {
			return c.API.port(ctx, gateway.url)
		}
	}
	if c.local.Load() == nil {
		adm, err := c.Admin(ctx, admin.DefaultThresholds)
		if err != nil {
			return nodehttp.Port{}, err
		}
		c.local.Store(nodehttp.InProcess(adm.APIHandler(admin.APIPort{})))
	}
	return nodehttp.Port{Client: c.local.Load(), URL: "http://command"}, nil // the host is never dialled
}

// canAnswerForMesh reports whether the node at gateway can collect mesh-wide answers for this command. The other nodes
// must accept its requests on the user's behalf, and all addresses that the user gave must belong to its mesh.
func (c *Cluster) canAnswerForMesh(ctx context.Context, gateway *entry) bool {
	limitedWithoutTLS := gateway.Instead != "" // the port serves only a part of the admin API
	if limitedWithoutTLS && gateway.HTTPSPort == 0 && c.API.token == "" {
		return false // HTTPS has failed, but this process can still use the lookup API, which needs no TLS
	}
	checked, err := c.API.probe(ctx, gateway.url, url.Values{"check": {"true"}})
	if err != nil || checked.Stranger {
		return false
	}
	if len(c.Lookupds) == 1 {
		return true
	}
	members := c.Members(ctx)
	for _, address := range c.Lookupds {
		var other api.Mesh
		err := c.getAt(ctx, address, "/mesh", withoutComparing, &other)
		isStock := IsNotFound(err)
		inOtherMesh := err == nil && !slices.ContainsFunc(members, func(m api.Member) bool { return m.ID == other.Self })
		if isStock || inOtherMesh {
			return false
		}
	}
	return true
}

// List returns the rows of all nodes, topics and channels, or of those that a query selects. It says so if keys are hidden from the user.
func (c *Cluster) List(ctx context.Context, query url.Values, std cli.Stdio) (*admin.Listing, error) {
	l := new(admin.Listing)
	if err := c.View(ctx, "/listing", query, l); err != nil {
		return nil, err
	}
	if len(c.Named) > 0 && len(l.Missing) == l.Asked { // no node has answered, so an empty list would mislead
		return nil, Incomplete(std, c.Missing(ctx, l.Coverage))
	}
	if l.KeysHidden {
		fmt.Fprintln(std.Err, "note: the longest keys are shown only for channels that you may consume")
	}
	return l, nil
}
