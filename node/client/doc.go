// Package client publishes to nsqmesh and to stock nsqd, and consumes from them. It takes the place of go-nsq, whose Message, Handler
// and Config it uses.
//
//	worker := client.Worker{Topic: "orders", Channel: "billing", Nodes: []string{"10.0.0.1:4150"}}
//	err := worker.Run(ctx, 10, func(ctx context.Context, m *nsq.Message) error {
//		return bill(ctx, m.Body) // nil finishes the message, an error requeues it
//	})
//
//	producer, err := client.NewProducer("10.0.0.1:4150,10.0.0.2:4150", nsq.NewConfig())
//	err = producer.Publish("orders", []byte("two coffees"))
//
// A [Producer] moves to the next node when one fails. Publishes are at least once: see [ErrUnconfirmed] and [Producer.Repeated]. It
// batches by itself, so publish from many goroutines or with [Producer.PublishAsync]. [Producer.Cancel] takes a job back.
//
// A [Worker] does jobs until its context ends. It is built on a Consumer, which has the methods of go-nsq's.
//
// A [Consumer] connects to a node as soon as it has the topic, and serves every node that has messages.
// Set Config.MaxInFlight to the number of handlers. Raise it only if jobs take a few milliseconds or
// less, so that handlers would wait for the network: prefetched messages wait here although other
// consumers are idle. The number is divided among the nodes, so multiply it by their number if they
// do not relay, as with stock nsqd or relay=false. No more messages than MaxInFlight wait for handlers,
// and they do not time out while they wait. A Worker needs no such setting.
//
// All may be used from several goroutines. docs/appendix/go-client.md lists the differences from go-nsq. For tests, package
// cmd/server/servertest starts a node or a mesh in one line.
//
// The exported API of this package is stable: programs that use it keep working with later releases.
package client

// Files
//
//	conn, socket, frames  dialling, the handshake, and reading frames
//	logs                  go-nsq's logger behind slog
//
//	producer              the Producer, and its choice of a node
//	node                  one node of a producer: its dial, and its backoff after a failure
//	pipe                  one connection of a producer: writing commands and matching answers
//	publish               one call of the program, its encoding, and the kinds of refusals
//	failover              resending the publishes of a connection that has ended, in their order
//	cancel, duplicate     cancelling a job, and reporting the messages that dedupe leaves out
//	series                DeferredMultiPublish
//
//	consumer, worker      the Consumer, and the Worker on top of it
//	discovery, link       finding nodes through lookups, and staying connected to each
//	subscription          one connection of a consumer: reading messages and buffering answers
//	handlers, slow        running handlers, and keeping slow or waiting messages from timing out
//	ready                 the RDY count of each connection, and the backoff
//	retries, verdict      how a channel's policy overrides the Config; Fail, Reject and Postpone
//	outage                telling an outage from bad messages
//	stop                  handling or returning prefetched messages at the end
//
// How it works
//
// Producer: one goroutine for each connection writes the publishes that were queued during the last write (pipe.write), so batches grow
// with the load and a lone message leaves at once. Messages of one topic become one MPUB (commands.join). Answers come in order and need
// no ids. A publish that fails goes to the next node (pipe.failOver). All who need a node share one dial (node.open).
//
// Consumer: one goroutine for each connection reads many messages at once (subscription.read) and never waits for handlers, so
// heartbeats are always answered. Handlers take messages one by one from a batch (Consumer.work), and a handler writes the buffered
// answers once there are enough (subscription.flush). RDY follows the handlers' throughput (readiness). An idle connection costs one
// goroutine and no timer but the deadline for heartbeats.
//
// Locks: Consumer.mu before handlers.mu and subscription.mu; producer.mu, node.mu and pipe.mu in this order. None is held during I/O.
