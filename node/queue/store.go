package queue

import (
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// Source is where a channel gets messages when its memory is empty: its disk queue, a journal that
// this node leads, or a relay.
type Source interface {
	// Want sets how many messages the consumers have room for. It replaces the previous number, and
	// messages on their way count against it. It is called with the channel locked, so it must not
	// block or call the channel.
	Want(n int)

	// Answer reports what has become of messages that the source has delivered. It may name some
	// that the source no longer knows.
	//
	// A Store is called with the channel locked, and must not keep the slice. A relay is called
	// without a lock, because it writes to the network: its calls may overlap, and the slice is its
	// own.
	Answer(batch []Answer)
}

// Answer reports what has become of a message that a Source has delivered.
type Answer struct {
	ID      message.ID
	Outcome Outcome

	// The next two fields are for a relay.

	// Source is the RelayTag of the message.
	Source uint32

	// Delay is the delay of a Requeued message, or the time until an Abandoned one times out. For
	// Touched, it is how long after the delivery the timeout was restarted, or 0 for a plain TOUCH.
	Delay time.Duration

	// Due and Attempts tell a Store what the message has from now on.
	Due      int64
	Attempts uint16

	// origin names the store that gets the answer.
	origin message.Origin
}

// Outcome is the result of a delivery.
type Outcome = delivery.Outcome

// The outcomes.
const (
	Finished   = delivery.Finished
	Requeued   = delivery.Requeued
	TimedOut   = delivery.TimedOut
	Touched    = delivery.Touched
	Returned   = delivery.Returned
	Kept       = delivery.Kept
	Superseded = delivery.Superseded
	Abandoned  = delivery.Abandoned
	Rejected   = delivery.Rejected
	Postponed  = delivery.Postponed
	Reclaimed  = delivery.Reclaimed
	CutOff     = delivery.CutOff
	Dropped    = delivery.Dropped
)

// Store is a Source whose messages belong to this node: the channel counts them and applies its
// policy to them. The disk queue gives a message away when it delivers it. A journal delivers a
// copy, and keeps the message until the answer is Finished.
type Store interface {
	Source
	Backlog

	// Available returns how many messages Want could deliver, with those on their way. It is called
	// with the channel locked.
	Available() int64

	// Arrived is called from within Channel.Deliver or a Lend, with the channel locked: that batch
	// is no longer on its way.
	Arrived()

	// InDoubt reports whether another node may be delivering the same messages by now.
	InDoubt() bool

	// Take returns up to n messages as if it had delivered them.
	Take(n int) ([]message.Message, error)

	// ScanDeferred is like Scan, and may leave out all but the n deferred messages that are due first.
	ScanDeferred(n int) Scanner

	// Halt stops deliveries, and waits for one that is under way.
	Halt()

	// The remaining methods are called with the channel locked.

	// RetryBytes returns the memory with which the store tracks messages that wait for another
	// delivery, without the deferred ones.
	RetryBytes() int64

	// HasRevoked is false if Revoked need not be asked.
	HasRevoked() bool

	// Revoked returns whether a lent message was replaced or cancelled. Any answer but Kept ends such a message.
	Revoked(id message.ID) message.Revoked
}

// Backlog holds waiting messages of a topic or channel outside its memory. Count, Standing and
// OldestTime do not wait for the disk.
type Backlog interface {
	Count() Counts
	Standing() Standing

	// OldestTime returns when the next message was published, or 0.
	OldestTime() int64

	// Scan reads the messages that are there now, and leaves them there.
	Scan() Scanner

	// Oldest returns up to n of the next messages, and none only if there are none. Nothing may be
	// delivered until they are removed.
	Oldest(n int) (Front, error)

	// Pick returns a function that is like Oldest, for the wanted messages among those that are there now. No id
	// below lowest is wanted. It returns nil if only the front of the backlog can be removed.
	Pick(lowest message.ID, wants func(*message.Message) bool) func(n int) (Front, error)

	// Flush returns when all answers and removals so far are durable.
	Flush() error

	// DropAll drops all messages, and returns how many were there and not lent. It counts them meanwhile, so
	// traffic does not falsify the number.
	DropAll() (int64, error)

	// DropExpired drops the oldest messages while their timestamps are expired, and returns how
	// many. After maxDropped it may end early.
	DropExpired(expired func(timestamp int64) bool) int64

	// Added counts the waiting messages that this node has added while the backlog is Foreign.
	Added() int64

	// DropAdded drops up to n of the oldest of those, and returns how many. It may wait for the disk.
	DropAdded(n int64) int64
}

// Counts are the messages of a Backlog.
type Counts struct {
	Waiting int64

	// Deferred counts the messages that are not due yet, and not in the channel's memory.
	Deferred int64

	// Lent counts the messages of which the channel has copies.
	Lent int64

	// Received counts the messages that have come without passing the channel's memory, since the
	// backlog was opened.
	Received uint64
}

// Standing says how a queue treats the messages of a Backlog. It changes with the policy.
type Standing struct {
	Safety policy.Safety

	// Foreign is set if another node accepted the messages within its own max-depth, so that they do
	// not count for this node's. Backlog.Added has an exception.
	Foreign bool

	// Rank orders the stores of a channel, which reads the lowest first. Its disk queue has 0.
	Rank int

	// Beside is set if the messages were stored for one channel alone. They let older messages of
	// the topic go first.
	Beside bool
}

// Scanner returns the next messages of a queue, which the caller must not modify. At the end it
// returns none.
type Scanner func() ([]message.Message, error)

// Front is a batch from the front of a queue. It stays there until Remove is called, so a crash in
// between loses nothing.
type Front struct {
	Messages []message.Message

	// Remove takes the batch out of the queue. Those of its messages that are in keep go to the end
	// of the queue instead. A Front from Pick or from a Lender ignores keep and removes the whole
	// batch. So only some of a Lender's messages must be removed through Pick.
	Remove func(keep []message.Message) error
}

// Limits of a Front, and of every batch that moves to another queue or node. Smaller batches need
// more syncs and round trips; with larger ones a crash duplicates more.
const (
	MoveMessages = 1000
	MoveBytes    = 512 << 10 // a single larger body goes alone
)
