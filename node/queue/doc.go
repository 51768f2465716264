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
// They are taken in this order only, and all of them before those of a journal's topic:
//
//	Broker.mu > Topic.mu > Channel.mu > journals.mu
//	Topic.enforcing > Topic.publishing > topicQueue.copying > Topic.mu
//	Topic.enforcing > Topic.opening > waitingQueue.moving > Channel.opening > journals.opening
//	Topic.archiving > Topic.opening
//	waitingQueue.moving > Topic.publishing
//	Channel.opening > journal.Cursor.delivering > Channel.mu
//
// No lock named mu is held while waiting for a disk or another node; the others may be. So a slow disk holds up publishers, and the
// deletes, drains, stops and new durable channels that wait for them. Everything else continues: consumers that take from memory, pauses,
// counters, and other topics.
//
// This package is a part of the program and may change.
package queue
