package httpapi

import (
	"encoding/json"
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const maxDefinition = 16 << 20

// addDefinition adds the routes behind nsqmesh export and apply, which describe a mesh by its policies, topics and
// channels.
func (a *Nsqd) addDefinition(r *router) {
	r.api(opGetNodeDefinition, viewsAll, a.export)
	r.api(opCompareDefinition, managesAll, a.compareDefinition)
}

// export serves the mesh's policies, topics and channels for nsqmesh export, with the reasons why they may be
// incomplete.
func (a *Nsqd) export(req *http.Request, _ *params) (any, error) {
	e, err := a.Node.Definitions().Export(req.Context())
	if a.unjoined() {
		e.Gaps = append(e.Gaps, "this node has not met its mesh yet")
	}
	return e, err
}

var errUnjoined = &apiError{http.StatusServiceUnavailable, "NO_QUORUM: this node has not met its mesh yet"}

// compareDefinition answers with how the mesh differs from the policies, topics and channels in the body, for nsqmesh
// apply.
func (a *Nsqd) compareDefinition(req *http.Request, _ *params) (any, error) {
	var wanted api.Wanted
	if err := json.NewDecoder(http.MaxBytesReader(nil, req.Body, maxDefinition)).Decode(&wanted); err != nil {
		return nil, invalidArg("body", "%v", err)
	}
	if a.unjoined() { // the node does not know the mesh's policies yet, so an apply would replace them unseen
		return nil, errUnjoined
	}
	return a.Node.Definitions().Compare(req.Context(), wanted)
}

// unjoined reports whether this node is still looking for the first other member of its mesh.
func (a *Nsqd) unjoined() (waiting bool) {
	if a.MeshID != nil {
		_, waiting = a.MeshID()
	}
	return waiting
}
