package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/replace"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// ErrJobChanged means that a message was not rescheduled, because it runs, or is not its job's present version.
var ErrJobChanged = replace.ErrChanged

// Reschedule replaces the waiting or deferred message id on this node by one with the same body and
// the times of m. It fails with ErrJobChanged if the message is in flight or gone. ran reports that
// a consumer got the old message at the last moment, so that the job runs twice.
func (n *Node) Reschedule(ctx context.Context, t *queue.Topic, id message.ID, m message.Message) (ran bool, _ error) {
	s := Search{Topics: []string{t.Name()}, ID: id, States: []string{api.Waiting, api.Deferred, api.InFlight}, Most: 1, Timeout: time.Second}
	for {
		found, err := n.inspector.Find(ctx, s, true)
		switch {
		case err != nil:
			return false, err
		case len(found.Messages) > 0:
			old := found.Messages[0]
			if slices.ContainsFunc(old.Places, func(p api.Location) bool { return p.State == api.InFlight }) {
				return false, fmt.Errorf("%w: a consumer has it now", ErrJobChanged)
			}
			m.Body = string(old.Bytes())
			return t.Reschedule(id, m)
		case len(found.Missing) > 0:
			return false, errors.New("this node " + found.Missing[0].Reason)
		case found.Next == "":
			return false, fmt.Errorf("%w: this node has no unfinished message %v", ErrJobChanged, id)
		}
		s.Next = found.Next
	}
}
