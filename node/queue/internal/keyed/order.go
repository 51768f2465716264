// Package keyed decides in which order a channel delivers its durable messages: as they come, or key
// by key.
package keyed

import (
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/delivery"
)

// Order stands between a channel's journals and its memory. It parks the messages whose turn has not come.
// Its methods are called with the channel locked. Those that read the disk unlock it meanwhile.
type Order interface {
	// Permits returns how many messages of a key may be in flight, or 0 without keys.
	Permits() int
	// Follow adapts to a policy, which is nil without keys. If it returns false, the order must be
	// replaced.
	Follow(p *policy.Limits) bool

	// Wanted returns how many messages to read from the stores ahead of the consumers.
	Wanted() int
	// Rewound notes that a journal begins again, so that InTurn refuses a batch which it may have
	// read before.
	Rewound(message.Origin)
	InTurn(message.Origin) bool
	// Enter takes a journal's batch, and returns the messages that may be delivered now.
	Enter(batch []message.Message) (ready []message.Message, withoutKey uint64)
	// EnterInFlight gives a permit to a message that a consumer has already, even if its key has none left.
	EnterInFlight(message.Message)
	// Delay returns what the channel keeps of a message until it is due, by the wall clock. unload
	// makes any delay a long one.
	Delay(m message.Message, wall int64, unload bool) (_ message.Message, kept bool)
	// Due reports whether such a message may be delivered at once. Otherwise the order takes it.
	Due(message.Message) bool
	// Deliver reports whether a consumer may get a message of the channel's memory now. Otherwise
	// the order takes it.
	Deliver(*message.Message) bool
	// Recorded says that the journal has such deliveries, so they are sent now.
	Recorded([]message.Message)
	// Undelivered says that such a message has reached no consumer after all.
	Undelivered(message.ID, message.Origin)
	// Weighted reports whether the next message is known only after an Advance, so that consumers
	// must take them one by one.
	Weighted() bool
	// Answered follows each answer to a journal.
	Answered(message.ID, message.Origin, delivery.Outcome)
	// Advance pushes the messages whose turn has come.
	Advance()

	// These count, list and remove the parked messages, or end their delays. among may list the ids of
	// all wanted ones, which spares a search.
	Parked() int64
	NotDue() int64
	Paced() int64
	Oldest() int64
	First(n int, among []message.ID, wants Filter) []message.Message
	Extract(n int, among []message.ID, wants Filter) []message.Message
	Release(wants Filter) []message.Message

	// Bytes returns the memory of the keys, and of the bodies that are parked or being read back.
	Bytes() int64

	// HasEvicted reports whether messages are set aside. TakeEvicted removes the oldest of them, and
	// reads the disk.
	HasEvicted() bool
	TakeEvicted(from message.Origin, n int) []message.Message

	Stats(withoutKey uint64) *api.Keys
	// Longest returns up to n keys behind which most messages wait, and what blocks each. It reads
	// the disk.
	Longest(n int) []api.Key
}

// Filter is a test for messages.
type Filter = func(*message.Message) bool

// Channel is all that keys may do with their channel. It is locked for each call but WithBodies.
type Channel interface {
	sync.Locker
	State() State
	Clock() (now, toWall int64) // its monotonic clock, and how far the wall clock is ahead
	WakeAt(now, at int64)       // makes the channel call Advance by then
	Room() int                  // bytes of bodies that may be read back; after 0, the channel calls Advance again by itself
	Charge()                    // makes Order.Bytes count at once

	Push([]message.Message)    // to memory or, if they are not due, to the deferred messages
	PushFront(message.Message) // to the front of memory
	Defer([]message.Message) (due []message.Message)
	TakeDeferred(Filter) []message.Message
	Busy() (inFlight, deferred []message.Message)
	FilterOut(message.Message) bool
	MayBeInFlight(m message.Message, wall int64) bool

	Answer(message.Message, delivery.Outcome)
	Shelf(message.Origin) Shelf // which has had all answers; nil if it is gone
	Rewind()                    // makes all journals begin again with the oldest message that the channel does not have
	WithBodies([]message.Message) ([]message.Message, error)
}

// State describes a Channel at one moment.
type State struct {
	Paused, Exiting bool

	// MemoryShort is set if the node has no memory for bodies that only wait.
	MemoryShort bool

	// Consumers counts the subscriptions, and Deferred the deferred messages in the channel's
	// memory.
	Consumers, Deferred int

	// Ready counts the messages that consumers can take at once.
	Ready int

	// ReadyBytes is the size of their bodies, and Oldest the timestamp of the first, or 0.
	ReadyBytes, Oldest int64
}

// FIFO is the Order of a queue without keys. It holds nothing back.
type FIFO struct{}

func (FIFO) Permits() int                                                     { return 0 }
func (FIFO) Follow(p *policy.Limits) bool                                     { return p == nil } // p is nil without keys
func (FIFO) Wanted() int                                                      { return 0 }
func (FIFO) Rewound(message.Origin)                                           {}
func (FIFO) InTurn(message.Origin) bool                                       { return true }
func (FIFO) Enter(b []message.Message) ([]message.Message, uint64)            { return b, 0 }
func (FIFO) EnterInFlight(message.Message)                                    {}
func (FIFO) Delay(m message.Message, _ int64, _ bool) (message.Message, bool) { return m, true }
func (FIFO) Due(message.Message) bool                                         { return true }
func (FIFO) Answered(message.ID, message.Origin, delivery.Outcome)            {}
func (FIFO) Deliver(*message.Message) bool                                    { return true }
func (FIFO) Recorded([]message.Message)                                       {}
func (FIFO) Undelivered(message.ID, message.Origin)                           {}
func (FIFO) Weighted() bool                                                   { return false }
func (FIFO) Paced() int64                                                     { return 0 }
func (FIFO) Advance()                                                         {}
func (FIFO) Parked() int64                                                    { return 0 }
func (FIFO) NotDue() int64                                                    { return 0 }
func (FIFO) Oldest() int64                                                    { return 0 }
func (FIFO) First(int, []message.ID, Filter) []message.Message                { return nil }
func (FIFO) Extract(int, []message.ID, Filter) []message.Message              { return nil }
func (FIFO) Release(Filter) []message.Message                                 { return nil }
func (FIFO) Bytes() int64                                                     { return 0 }
func (FIFO) HasEvicted() bool                                                 { return false }
func (FIFO) TakeEvicted(message.Origin, int) []message.Message                { return nil }
func (FIFO) Stats(uint64) *api.Keys                                           { return nil }
func (FIFO) Longest(int) []api.Key                                            { return []api.Key{} }
