package node

import (
	"context"
	"time"
)

// EndForwarding makes a stopping node refuse publishes instead of forwarding them. Those under
// way fail if they have no answer within limit.
func (n *Node) EndForwarding(limit time.Duration) { n.sender.EndForwarding(limit) }

// SendLastAnswers ends a stopping node's wait for its consumers. It returns when the nodes that store
// their jobs have all answers and know which jobs are cut off, and forwarded publishes are answered,
// or when ctx is done.
func (n *Node) SendLastAnswers(ctx context.Context) {
	n.broker.CutOffJobs(ctx)
	if n.relaying != nil {
		n.relaying.relay.Flush(ctx)
	}
	n.sender.AwaitForwards(ctx)
}
