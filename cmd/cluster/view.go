package cluster

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"

	"github.com/nsqmesh/nsqmesh/admin"
)

// View gets a path below /api/v1: an answer for the whole mesh, as the pages show it, and not from a cache.
func (c *Cluster) View(ctx context.Context, path string, query url.Values, into any) error {
	return c.call(ctx, http.MethodGet, path, query, nil, into)
}

// Do posts a request as JSON to a path below /api/v1.
func (c *Cluster) Do(ctx context.Context, path string, request, into any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, path, nil, body, into)
}

func (c *Cluster) call(ctx context.Context, method, path string, query url.Values, body []byte, into any) error {
	adm, err := c.Admin(ctx, admin.Thresholds{})
	if err != nil {
		return err
	}
	defer adm.Close()
	local := Client{HTTP: http.Client{Transport: inProcess{adm.Handler(http.NotFoundHandler())}}}
	return local.requestOnce(ctx, method, &url.URL{Scheme: "http", Host: "mesh"}, "", "/api/v1"+path, query, body, into)
}

type inProcess struct{ http.Handler }

func (p inProcess) RoundTrip(req *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	p.ServeHTTP(w, req)
	return w.Result(), nil
}
