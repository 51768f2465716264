package admin

import (
	"context"
	"errors"
	"net/http"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// Call sends a request for a path and query to some HTTP API, and decodes the answer unless into is nil.
type Call func(ctx context.Context, method, target string, body []byte, into any) error

// Outside connects an Admin that runs in a command or in a standalone nsqadmin, where no node answers for the mesh. The
// calls carry the user's token, so the nodes check her rights. Options.Address is empty unless the lookups are those of a
// node.
type Outside struct {
	// Lookupd calls the lookup API.
	Lookupd Call

	// Nsqd returns the client for the nsqd API at an address.
	Nsqd func(address string) Call

	// Named holds the addresses or URLs of nsqds, beside those that lookups list.
	Named []string

	// Lookupds returns the addresses of an nsqadmin's nsqlookupds, with an error for those that do not answer. It may be nil.
	Lookupds func() map[string]error
}

// InNode reports whether the Admin runs in a node, rather than in a command or a standalone nsqadmin.
func (o *Options) InNode() bool { return o.Outside == nil }

var errOnlyStock = &apiError{http.StatusBadRequest, "NO_NODE: stock daemons do not keep this: name the address of a node of nsqmesh"}

// onlyStock reports whether the Admin talks only to stock daemons, which keep no events and report no disk use. Outside
// a node, Name is that of the node which answers the lookups, if there is one.
func (a *Admin) onlyStock() bool { return !a.InNode() && a.Name == "" }

// Nsqlookupds returns the nsqlookupds of a standalone nsqadmin by address, with an error for each that does not answer.
// It returns nil in a node or a command.
func (a *Admin) Nsqlookupds() map[string]error {
	if a.Outside == nil || a.Outside.Lookupds == nil {
		return nil
	}
	return a.Outside.Lookupds()
}

var errNoLookupd = errors.New("this needs an nsqadmin with --lookupd-http-address")

// lacksLookupd reports whether this is an nsqadmin that was given only the addresses of nsqds.
func (a *Admin) lacksLookupd() bool {
	all := a.Nsqlookupds()
	return all != nil && len(all) == 0
}

// writeCause sends the full error to a command whose Admin runs in its own process. A node would only log that error.
func writeCause(w http.ResponseWriter, err error) {
	if refused, ok := errors.AsType[*nodehttp.StatusError](err); ok {
		writeJSON(w, refused.Status, refused)
		return
	}
	writeFailure(w, nodehttp.NoAnswer, err)
}
