// Package queue stores and delivers messages: topics, channels and the messages in them. It knows no sockets.
//
// A Broker owns the topics of a node, a Topic its channels. A batch that is published to a topic goes to every channel;
// consumers take batches from a channel through a Subscription and answer them with Finish, Requeue and Touch. Messages wait in
// a waitingQueue: in memory and, beyond its limits, on disk (package spool).
//
// A channel can also get messages that are stored somewhere else, from a Source that another package implements:
//
//	inlet, err := channel.Attach(source)
//
// When consumers are ready and the channel itself has no message for them, it calls source.Want(n). The source fetches up to n
// messages and calls inlet.Deliver(batch), which returns how many it took; the source keeps the others. The consumers' answers come
// back in batches, by source.Answer. The channel does not store, count or expire these messages, and returns those that lose their
// consumer. Nothing of this costs a channel without a source more than a comparison with nil.
//
// # Locks
//
// They are taken in this order only:
//
//	Broker.mu > Topic.mu > Channel.mu
//	Topic.publishing > Topic.mu
//	Topic.publishing > topicQueue.copying > Channel.mu
//
// Publishers hold publishing (for reading) and copying while they wait for the disk. They are held up by a slow disk, and so are
// deletes, drains and stops, which wait for them. No other lock is held while waiting for disk or network, so everything else
// continues: consumers that take from memory, new channels and consumers, pauses, counters, and other topics.
//
// This package is a part of the program and may change.
package queue
