package node

import "context"

// SendLastAnswers ends a stopping node's wait for its consumers. It returns when the nodes that store
// their jobs have all answers and know which jobs are cut off, or when ctx is done.
func (n *Node) SendLastAnswers(ctx context.Context) {
	n.broker.CutOffJobs(ctx)
	if n.relaying != nil {
		n.relaying.relay.Flush(ctx)
	}
}
