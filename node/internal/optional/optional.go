// Package optional declares the methods that package queue finds by type assertion, because its exported
// interfaces cannot gain any. The implementations assert the same declarations, so that the compiler notices a
// change on either side, which would otherwise turn the method off silently.
//
// A type parameter stands for the type of package queue that has its name, which this package cannot import.
package optional

import "github.com/nsqmesh/nsqmesh/node/message"

// CopySyncer is a Stream that may sync later than it stores.
type CopySyncer[Replaced any] interface {
	// SyncCopies returns when the originals of n messages that were just stored may go.
	SyncCopies(n int, originals Replaced) error
}

// Deduplicator is a Stream that can count the ids in its dedupe-window.
type Deduplicator interface{ RememberedIDs() int64 }

// Replacer is a Stream that knows how many messages of a batch would replace another or, under unique,
// be left out. Those add no job to the topic, so max-depth does not count them.
type Replacer interface {
	CountReplacing(batch []message.Message) int64
}

// Job is an earlier message with the id of one that is being published under unique.
type Job interface {
	// Awaited is journal.Topic.Awaited for this message. It does not block.
	Awaited(channel string) (state message.Message, awaited bool)

	// Read returns the message as it was published, or nil if it is finished or cannot be read. It may
	// wait for the disk.
	Read() *message.Message
}

// Rescheduler is a Stream that can replace one certain message.
type Rescheduler interface {
	// Reschedule stores a batch with one copy of the message old in its place, if that is still
	// unfinished. It reports whether a consumer got the old one first.
	Reschedule(old message.ID, batch []message.Message) (ran bool, _ error)
}

// IDPicker is a Picker that need not read the messages whose ids are below a given one.
type IDPicker[Front any] interface {
	PickFrom(lowest message.ID, wants func(*message.Message) bool) func(n int) (Front, error)
}

// CursorKeeper is a Durable that knows the channels in its journals, also those that are not open.
type CursorKeeper interface {
	MayHaveMessagesFor(channel string) bool
}

// NodeConsumer is a Consumer that stands for another node.
type NodeConsumer interface{ NodeID() string }

// ProgressSpreader is an Outlet that tells the nodes which hold messages of the channel of the
// progress here.
type ProgressSpreader[Progress any] interface {
	// Progressed reports that a local worker has answered or touched a message of this node. The
	// channel is locked, so Progressed must be quick and must not call it.
	Progressed(Progress)
}
