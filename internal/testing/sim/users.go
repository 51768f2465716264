package sim

import (
	"context"
	"net/http"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// users are those of "mesh users=yes". The zero value is a mesh without any.
type users struct {
	file string

	// Tokens.
	admin  string // for HTTP
	client string // for TCP: it may only publish and consume
	viewer string
}

func newUsers(dir string) users {
	u := users{file: filepath.Join(dir, "users")}
	add := func(name string, role access.Role, token *string, kinds ...string) {
		var grants []access.Grant
		for _, kind := range kinds {
			grant, err := access.ParseGrant(kind, "*")
			must(err)
			grants = append(grants, grant)
		}
		must(access.AddToken(u.file, name, role, func(made string) error {
			*token = made
			return nil
		}, grants...))
	}
	add("root", access.Admin, &u.admin)
	add("shop", access.Nobody, &u.client, "publish", "consume")
	add("guest", access.Viewer, &u.viewer)
	return u
}

// bearer adds a token to all requests.
type bearer struct {
	token string
	next  http.RoundTripper
}

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(r)
}

// publishAsViewer checks that a node refuses a user without the right. The model would object to a delivery of the message, too.
func (w *world) publishAsViewer(node int, topic string) {
	if w.users.file == "" {
		return
	}
	c, err := w.connectAs(context.Background(), node, w.users.viewer)
	if err != nil {
		return
	}
	defer c.Close()
	invariants.Sometimes("check: a viewer cannot publish")
	if c.ask([]byte("of a viewer"), "PUB", topic).outcome == model.OK {
		w.broken("rights", "node %d lets a viewer publish to %s", node, topic)
	}
}
