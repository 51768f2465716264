// Package queue stores and delivers messages: topics, channels and the messages in them. It knows no sockets, journals or other nodes.
//
// A Broker owns the topics of a node, a Topic its channels. A batch that is published to a topic goes to every channel, or to a Stream if
// the topic is durable. Consumers take batches from a channel's memory through a Subscription, and answer them with Finish, Requeue and
// Touch.
//
// When its memory is empty and consumers are ready, a channel asks a Source for more. There are three:
//
//	source      its messages                  the channel's answers
//	disk queue  leave it when they are read   are not needed
//	journal     stay until they are finished  record attempts, due times and the end
//	relay       belong to another node        go to that node, which applies the policy
//
// A message in memory carries its origin, so each answer goes to the one source that needs it. The first two are Stores: their messages
// count here. Everything that counts, reads, moves or drops messages goes through contents, which alone knows their places.
//
// A Channel delivers to its consumers, and leaves the rest to parts with their own state, under its one lock:
// dispatch.Dealer, keyed.Order, throttle, quarantine, deadLetters and recovery.
//
// No lock named mu is held while waiting for a disk or another node; the others may be. So a slow disk holds up publishers, and the
// deletes, drains, stops and new durable channels that wait for them. Everything else continues: consumers that take from memory, pauses,
// counters, and other topics. docs/design.md has the order of all locks.
//
// This package is a part of the program and may change.
package queue
