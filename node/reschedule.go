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

// Reschedule gives the job in the message id the times of m, if that message waits on this node. It reports whether a
// consumer got the job in the last moment, so that it runs twice. See queue.Topic.Reschedule.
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
