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
