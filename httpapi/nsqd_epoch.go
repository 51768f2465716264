package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/node"
)

// A publish or cancel may name its epoch, as EPOCH does over TCP. A topic with replace or unique then refuses the tries that its
// client has given up, so that none of them can undo a later call.

var errCancelHungUp = &apiError{http.StatusConflict,
	"GIVEN_UP: the client has closed its connection, so nothing was cancelled; with producer_epoch, keep it open until the answer"}

// epoch returns the parameter producer_epoch, or zero if the request has none.
func (p *params) epoch() node.Epoch {
	text, ok := p.lookup("producer_epoch")
	if !ok {
		return node.Epoch{}
	}
	producer, number, _ := strings.Cut(text, ".")
	epoch, err := node.ParseEpoch(producer, number)
	if err != nil {
		p.fail(&apiError{http.StatusBadRequest, fmt.Sprintf("INVALID_PRODUCER_EPOCH: it %v, as in 9f86d081884c7d65.0", err)})
	}
	return epoch
}

// isGivenUp reports whether the client of a cancel has stopped waiting for the answer. Its next try may be waiting at
// this node too, and would hear "unknown" if this one went first. A client without an epoch may only have closed the
// sending half of its connection, as some do after each request.
func (a *Nsqd) isGivenUp(req *http.Request, epoch node.Epoch) bool {
	return epoch != node.Epoch{} && a.hasHungUp(req)
}
