package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
)

// longestNextWait is how long the answer to a finish may wait for messages. Clients and proxies expect it soon.
const longestNextWait = time.Second

// sendWithNext answers a finish that was accepted, together with the messages that its argument next asks for. It
// reports false, and has written nothing, if there is no such poll or the poll has failed. The worker must still
// learn of its finish then, and gets the error from its next /receive.
func (a *Nsqd) sendWithNext(w http.ResponseWriter, req *http.Request, receipts []node.Receipt, finished api.Receipts) bool {
	poll := a.nextPollOf(req, receipts)
	if poll == nil {
		return false
	}
	err := a.Node.Workers.Receive(req.Context(), poll, func(b *node.Batch) error {
		return a.sendBatch(w, req, b, openingOf(finished), ignoredArguments(req, opFinish))
	})
	if errors.Is(err, errBrokeOff) {
		panic(http.ErrAbortHandler)
	}
	return err == nil
}

// openingOf returns the result of a finish as a JSON object that is still open for more fields.
func openingOf(finished api.Receipts) string {
	stale := []byte("[]")
	if len(finished.Stale) > 0 { // which is rare, so most jobs do without package json
		stale, _ = json.Marshal(finished.Stale) // strings cannot fail
	}
	return `{"accepted":` + strconv.Itoa(finished.Accepted) + `,"stale":` + string(stale) + ","
}

// nextPollOf returns the poll that a finish carries, or nil if it has none that the node may serve.
func (a *Nsqd) nextPollOf(req *http.Request, receipts []node.Receipt) *node.Poll {
	q := new(paramsOf(req))
	if q.Get("next") == "" || (a.IsInReserve != nil && a.IsInReserve(req)) {
		return nil
	}
	poll, err := a.pollIn(req, q, "next")
	if err != nil {
		return nil
	}
	for _, r := range receipts { // the sender's rights were checked only for their channels
		if topic, channel := r.Channel(); topic != poll.Topic || channel != poll.Channel {
			return nil
		}
	}
	poll.Wait, poll.Exact = min(poll.Wait, longestNextWait), true
	return poll
}
