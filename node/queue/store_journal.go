package queue

import (
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/keyed"
)

// JournalStore is a Store in a journal. Only such a store can have keys, and deliveries that outlive
// a leader.
type JournalStore interface {
	Shelf
	Inherited
	Releaser
	JournalBacklog
}

// Retrier is a Store that needs memory for each message that waits for another delivery.
type Retrier interface {
	// RetryBytes returns the memory with which the store tracks messages that wait for another
	// delivery, without the deferred ones. It is called with the channel locked.
	RetryBytes() int64
}

// JournalBacklog is a Stream or a Store in a journal, which reaches each of its messages.
type JournalBacklog interface {
	Backlog
	Picker
	Dropper
	Mixed

	// DropExpired drops the oldest messages while their timestamps are expired, and returns how
	// many. After maxDropped it may end early.
	DropExpired(expired func(timestamp int64) bool) int64
}

// Lender is a Store that delivers copies, and what a channel with keys needs of it.
type Lender interface {
	Store

	// SetOrdered makes it deliver strictly in the order of publishing, deferred messages and
	// returned ones too. Each call makes it begin again with the oldest that the channel does not
	// have. It is called with the channel locked.
	SetOrdered(on bool)

	// Load reads messages again of which the channel has copies. It leaves out those that it no longer has.
	Load(ids []message.ID) ([]message.Message, error)

	// Flush returns when all answers so far are durable.
	Flush() error
}

// Shelf is a Lender in which messages can be set aside.
type Shelf interface {
	Lender
	keyed.Shelf
}

// Inherited is a Store that may have had messages in flight before the channel got it.
type Inherited interface {
	// HasUnfinished is false if the store certainly had no message in flight before the channel got
	// it. It is called with the channel locked.
	HasUnfinished() bool

	// EachTried calls visit with batches of the messages that may have been in flight, and stops at
	// an error.
	EachTried(visit func(batch []message.Message, lend Lend) error) error
}

// Lend passes the wanted messages of such a batch to deliver, unless their store no longer has them.
type Lend func(wanted func(*message.Message) bool, deliver func([]message.Message))

// Releaser is a Store that can end the delays of its messages where they are.
type Releaser interface {
	// Release makes up to n wanted messages due, and returns how many. Nothing may be delivered meanwhile.
	Release(wants func(*message.Message) bool, n int) (int, error)
}

// Picker is a Backlog from which any message can be removed, without moving the others.
type Picker interface {
	// Pick returns a function that is like Oldest, for the wanted messages among those that are
	// there now. It returns nil if the backlog cannot do that at present.
	Pick(wants func(*message.Message) bool) func(n int) (Front, error)
}

// Dropper is a Backlog that counts the messages while it drops them, so that traffic does not
// falsify the number.
type Dropper interface {
	// DropAll is like Empty, and returns how many messages were there and not lent.
	DropAll() (int64, error)
}

// Mixed is a Backlog to which this node may add messages while it is Foreign.
type Mixed interface {
	// Added counts the waiting messages that this node has added.
	Added() int64

	// DropAdded drops up to n of the oldest waiting messages that this node has added, and returns
	// how many. It may wait for the disk.
	DropAdded(n int64) int64
}

// asJournal lets callers treat a disk queue like a journal, by wrapping it in fallbacks for the
// methods that it lacks.
func asJournal(b Backlog) JournalBacklog {
	if j, ok := b.(JournalBacklog); ok {
		return j
	}
	return frontOnly{b}
}

// frontOnly is a backlog of which only the front can be removed, such as a disk queue.
type frontOnly struct{ Backlog }

// Pick returns nil, because messages cannot be removed from the middle of this backlog.
func (frontOnly) Pick(func(*message.Message) bool) func(int) (Front, error) { return nil }

// Added and DropAdded return 0, because only a journal can mix this node's messages with those of
// another node.
func (frontOnly) Added() int64          { return 0 }
func (frontOnly) DropAdded(int64) int64 { return 0 }

// DropAll empties the backlog and returns how many messages it had. Only a Dropper counts them
// exactly under traffic.
func (b frontOnly) DropAll() (int64, error) {
	if d, ok := b.Backlog.(Dropper); ok {
		return d.DropAll()
	}
	n := b.Count()
	return n.Waiting + n.Deferred, b.Empty()
}
