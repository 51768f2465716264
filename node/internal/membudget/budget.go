// Package membudget decides whether a node may keep more bytes in memory. It knows neither messages nor consumers.
//
// The budget is a quarter of the node's memory. Each holder has an Account, in which it states what it holds. The less
// some bytes need to be in memory, the lower is the Level of use at which they are refused. So those that could as well
// be on disk never fill the budget. Near its level a holder gets only a share of what is left, as a port does of a
// switch's buffer, and so the large holders stop first.
//
// Ephemeral bytes and indexes can neither go to disk nor be expected to leave soon. So they do not take each other's
// room: indexes grow as if there were no ephemeral bytes, up to the size of the budget.
//
// The bodies that clients are still sending have allowances of their own; see Uploads.
package membudget

import (
	"math"
	"sync/atomic"
)

// Level is an amount of used memory, in eighths of the budget.
type Level int64

// Each level is named after the bytes that may grow up to it.
const (
	// Idle is for bytes that could be on disk, and that nobody asks for.
	Idle Level = 4

	// Waiting is for bytes that could be on disk, and will be needed.
	Waiting Level = 5

	// full is for bytes that must be in memory. Beyond it they are rationed.
	full Level = 8

	// LongLived is for bytes that must be in memory, and may stay for days.
	LongLived Level = 9

	// Working is for bytes that must be in memory for a short time.
	Working Level = 11

	// Ephemeral is for bytes that would otherwise be lost.
	Ephemeral Level = 12
)

// Budget is the memory of one node. A nil Budget has no limit. Its methods may be called from several goroutines.
type Budget struct {
	// limit is the bytes that the whole node may use, and size is the budget: a quarter of that.
	limit, size int64

	// slack is by how many bytes an account may be wrong, so that small changes need not touch used.
	slack int64

	// used is the sum of all accounts, in bytes.
	used atomic.Int64

	// indexes is the part of used that is in indexes.
	indexes atomic.Int64

	// ephemeral is the bytes of all holders that have no disk. Shared bytes count once for each holder.
	ephemeral atomic.Int64

	// untracked is the part of the heap that neither the accounts nor an allowance explain; see
	// ObserveHeap.
	untracked atomic.Int64

	turns turnQueue
}

// New returns the budget of a node that may use limit bytes in all, or nil if limit is 0.
func New(limit int64) *Budget {
	if limit <= 0 {
		return nil
	}
	size := limit / 4
	return &Budget{limit: limit, size: size, slack: min(size>>14, 16<<10), turns: turnQueue{size: size / 8}}
}

// Limit returns the bytes that the whole node may use, or 0.
func (b *Budget) Limit() int64 {
	if b == nil {
		return 0
	}
	return b.limit
}

// Size returns the bytes from which the budget is full, or 0.
func (b *Budget) Size() int64 {
	if b == nil {
		return 0
	}
	return b.size
}

// Used returns the bytes that count against the budget.
func (b *Budget) Used() int64 {
	if b == nil {
		return 0
	}
	return b.used.Load() + b.untracked.Load()
}

// IsEmpty reports whether no account holds anything, and nobody has a turn.
func (b *Budget) IsEmpty() bool {
	return b == nil || (b.used.Load() == 0 && b.ephemeral.Load() == 0 && b.turns.isEmpty())
}

// Left returns the bytes that are free below a level. It is negative above the level.
func (b *Budget) Left(l Level) int64 {
	if b == nil {
		return math.MaxInt64
	}
	return (b.size>>3)*int64(l) - b.Used()
}

// Reached reports whether nothing is free below a level.
func (b *Budget) Reached(l Level) bool { return b.Left(l) <= 0 }

// Full reports whether the budget is used up, so that each holder gets only its Share.
func (b *Budget) Full() bool { return b.Reached(full) }

// Share returns how many bytes one holder may have near a level.
func (b *Budget) Share(l Level) int64 { return max(b.leftToShare(l)/3, 0) }

// leftToShare is like Left. Beyond the budget, it does not count the indexes that have grown beside ephemeral bytes, or
// they would take the shares of all others.
func (b *Budget) leftToShare(l Level) int64 {
	if b == nil || l <= full {
		return b.Left(l)
	}
	return b.Left(l) + min(b.indexes.Load(), b.ignoredByIndexes())
}

// ignoredByIndexes returns the ephemeral bytes that take no room from indexes.
func (b *Budget) ignoredByIndexes() int64 {
	notIndexes := b.used.Load() - b.indexes.Load() // counts shared bytes once
	return max(min(b.ephemeral.Load(), notIndexes, b.size), 0)
}

// SmallShare returns how many bytes one holder may have beyond Working. Twenty holders that hang leave no Share, and
// it takes hundreds to use these up. They end halfway to Ephemeral.
func (b *Budget) SmallShare() int64 {
	return (b.leftToShare(Working)/2 + b.leftToShare(Ephemeral)/2) / 64
}

// ObserveHeap takes the size of the live heap after a garbage collection. Beyond an allowance for the rest of the program, what the
// accounts do not explain counts against the budget: many connections, or buffers that a small part of them keeps alive.
func (b *Budget) ObserveHeap(live int64) {
	if b != nil {
		allowance := b.limit / 4
		b.untracked.Store(max(live-b.used.Load()-allowance, 0))
	}
}

// leftForIndexes is like Left without the ephemeral bytes.
func (b *Budget) leftForIndexes(l Level) int64 {
	if b == nil {
		return b.Left(l)
	}
	return b.Left(l) + b.ignoredByIndexes()
}

// FullForIndexes reports whether the budget is used up even without the ephemeral bytes.
func (b *Budget) FullForIndexes() bool { return b.leftForIndexes(full) <= 0 }

// Crowds reports whether an index of this size, which cannot leave memory, must stop growing. The larger ones stop
// first. Together they may always have a quarter of the budget, or work that hangs would stop the smallest index.
func (b *Budget) Crowds(index int64) bool {
	return index > 0 && b.FullForIndexes() && index > max(b.leftForIndexes(LongLived), b.size/4-b.indexes.Load())
}

// Spares reports whether an index of this size may grow although it need not. The larger ones stop first, and all do
// before indexes take two thirds of the budget.
func (b *Budget) Spares(index int64) bool {
	return b.leftForIndexes(Idle) > 0 || index < min(b.leftForIndexes(LongLived), b.size/3*2-b.indexes.Load())
}

// Account is one holder's part of a budget. Its owner guards it. The zero value has no limit.
type Account struct {
	budget *Budget

	// used is what the account has added to Budget.used. It may be off by Budget.slack.
	used int64

	// pinned is what it has added to Budget.indexes or, if its holder has no disk, to Budget.ephemeral.
	pinned int64
}

// Account returns a new, empty account.
func (b *Budget) Account() Account { return Account{budget: b} }

// Set states the bytes that the account holds now, and those of its index beside them. It writes no shared memory
// unless the change is large.
func (a *Account) Set(bytes, index int64) {
	if b := a.budget; b != nil {
		b.update(&b.used, &a.used, bytes+index)
		b.update(&b.indexes, &a.pinned, index)
	}
}

// SetEphemeral takes the place of Set for a holder without a disk. withShared also has the bytes that a Pool counts.
func (a *Account) SetEphemeral(bytes, withShared int64) {
	if b := a.budget; b != nil {
		b.update(&b.used, &a.used, bytes)
		b.update(&b.ephemeral, &a.pinned, withShared)
	}
}

// update changes one part of a sum. A part that falls to zero is exact, so that an empty node has an empty budget.
func (b *Budget) update(sum *atomic.Int64, part *int64, to int64) {
	change := to - *part
	if emptied := to == 0 && change != 0; emptied || change > b.slack || change < -b.slack {
		sum.Add(change)
		*part = to
	}
}
