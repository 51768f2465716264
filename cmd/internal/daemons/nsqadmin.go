package daemons

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/pages"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/trust"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/proxyheader"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Nsqadmin holds the options of an nsqadmin that a node does not have.
type Nsqadmin struct {
	cluster.Flags
	ACLHeader  string   // in which a proxy names the user
	AdminUsers []string // who may make changes; everybody if it is empty
}

// Run serves the pages on the admin address of o, until ctx is done. Log and OnState must be set.
func (n *Nsqadmin) Run(ctx context.Context, o *server.Options) error {
	switch {
	case len(n.Nodes) == 0 && len(n.Lookupds) == 0:
		return errors.New("--nsqd-http-address or --lookupd-http-address required")
	case len(n.Nodes) > 0 && len(n.Lookupds) > 0:
		return errors.New("use --nsqd-http-address or --lookupd-http-address not both")
	case (n.API.Cert == "") != (n.API.Key == ""):
		return errors.New("--http-client-tls-cert and --http-client-tls-key only work together")
	}
	upstream, err := n.Open(cli.Stdio{}) // without the environment, whose token every visitor would get to use
	if err != nil {
		return err
	}
	a := admin.New(admin.Options{
		Outside: upstream.AsNsqadmin(), Timeout: n.API.RequestTimeout, Version: cli.ProductVersion(), ClaimedUser: n.userOf,
		BasePath: strings.TrimSuffix(path.Clean("/"+o.AdminBasePath), "/"), Alerts: admin.DefaultThresholds, Log: o.Log,
	})
	defer a.Close()
	l, err := listen("HTTP", o.AdminHTTPAddress, trust.HTTP(access.Pages, nil), o)
	if err != nil {
		return err
	}
	return serveHTTP(ctx, o, l, proxyheader.AdminHTTP, n.guard(a.Gate, a.Handler(pages.New(a).Handler())))
}

// userOf returns the user whom the proxy has named: in the header that guard checks, or else by basic
// authentication, from which NSQ's notifications take the name.
func (n *Nsqadmin) userOf(req *http.Request) string {
	basic, _, _ := req.BasicAuth()
	return cmp.Or(req.Header.Get(n.ACLHeader), basic)
}

// guard gives admins only what NSQ's nsqadmin offers, because the nsqds behind it may be private. Others only view.
func (n *Nsqadmin) guard(gate *access.Gate, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		req = gate.WithLimit(req, access.LikeNsqadmin, "")
		if len(n.AdminUsers) > 0 && !slices.Contains(n.AdminUsers, req.Header.Get(n.ACLHeader)) {
			viewer := gate.Stranger(req).Without(access.AllRights &^ access.View)
			req = req.WithContext(access.As(req.Context(), &viewer))
		}
		h.ServeHTTP(w, req)
	})
}
