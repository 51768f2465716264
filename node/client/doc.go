// Package client publishes to nsqmesh and to stock nsqd, and consumes from them, as fast as they are. It takes the place of go-nsq, whose
// Message, Handler and Config it uses: a program changes an import and its constructors, and keeps its handlers.
//
// It is below node because it speaks the protocol of node/nsqd, and because httpapi/follow depends on it.
//
// # Producer
//
// One goroutine for each connection writes the publishes that were queued during the last write (pipe.write), so batches grow with
// the load and a lone message leaves at once. Messages of one topic become one MPUB (commands.join). Answers come in order and need
// no ids. A publish that fails goes to the next node (producer.fail); if the first one may have it, Repeated counts it, and the error, if
// there is one in the end, is ErrUnconfirmed.
//
// # Consumer
//
// One goroutine for each connection reads many messages at once (subscription.read) and never waits for handlers, so heartbeats are
// always answered. Handlers take messages one by one from a batch (Consumer.work), and a handler writes the buffered answers once
// there are enough (subscription.flush). RDY follows the handlers' throughput (readiness).
//
// An idle connection costs one goroutine and no timer but the deadline for heartbeats.
//
// Locks: Consumer.mu before subscription.mu; producer.mu, node.mu and pipe.mu in this order. None is held during I/O.
package client
