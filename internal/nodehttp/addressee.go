package nodehttp

import (
	"context"
	"errors"
	"net/http"
)

// An address may lead to another node than its owner, as a loopback address does on another host. So a
// request for one member names that member's id, and any other node refuses it with the status 421.
// Stock daemons ignore the header.

// NodeHeader holds the id of the only node that may carry out a request.
const NodeHeader = "Nsqmesh-Node"

// ErrWrongNode means that a request has reached another node than its own, which has done nothing.
var ErrWrongNode = errors.New("another node answers at its --broadcast-address")

type nodeKey struct{}

// ForNode returns a context for the calls of the member with an id, by clients that know only its
// address. An empty id changes nothing.
func ForNode(ctx context.Context, id string) context.Context {
	if id == "" {
		return ctx
	}
	return context.WithValue(ctx, nodeKey{}, id)
}

// NodeOf returns the id that ForNode has set, for Request.Node. A Port does not read it by itself,
// because finding the way to a node takes requests to others.
func NodeOf(ctx context.Context) string {
	id, _ := ctx.Value(nodeKey{}).(string)
	return id
}

// checkAddressee turns the refusal of another node into an error without a status, because the node
// that was meant has not answered.
func (r *Request) checkAddressee(resp *http.Response) (*http.Response, error) {
	if r.Node == "" || resp.StatusCode != http.StatusMisdirectedRequest {
		return resp, nil
	}
	resp.Body.Close()
	return nil, notSentError{ErrWrongNode}
}
