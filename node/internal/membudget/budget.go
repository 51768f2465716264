// Package membudget decides whether a node may keep more bytes in memory. It knows neither messages nor why they are held.
//
// Each holder has an Account, in which it states what it holds. The node's memory limit is divided like this:
//
//	share  name         who may use it
//	1/4    the budget   anybody
//	1/8    the reserve  once the budget is full: work that is expected to end soon, and each account a part of what is left
//	5/8                 the rest of the program, the kernel's buffers, and garbage
//
// The reserve is what keeps a backlog, which may fill the budget for days, from hurting the holders that keep up.
package membudget

import (
	"math"
	"sync/atomic"
	"time"
)

// Budget is the memory of one node. A nil Budget has no limit. Its methods may be called from several goroutines.
type Budget struct {
	limit, size, reserve int64
	slack                int64 // by which an account may be wrong, so that small changes need not touch used

	used      atomic.Int64 // the sum of all accounts
	untracked atomic.Int64 // see ObserveHeap
	borrowed  atomic.Int64 // the part of used that is in the reserve
	entrusted atomic.Int64 // the part of borrowed whose accounts have trust
	nextTrial atomic.Int64 // in Unix nanoseconds; see Account.MayTry
}

// New returns the budget of a node that may use limit bytes in all, or nil if limit is 0.
func New(limit int64) *Budget {
	if limit <= 0 {
		return nil
	}
	size := limit / 4
	return &Budget{limit: limit, size: size, reserve: max(limit/8, 1), slack: min(size>>14, 16<<10)}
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

// Full reports whether the budget is used up, so that only the reserve is left.
func (b *Budget) Full() bool { return b != nil && b.Used() >= b.size }

// ObserveHeap takes the size of the live heap after a garbage collection. Beyond an allowance for the rest of the program, what the
// accounts do not explain counts against the budget: many connections, or buffers that a small part of them keeps alive.
func (b *Budget) ObserveHeap(live int64) {
	if b != nil {
		allowance := b.limit / 4
		b.untracked.Store(max(live-b.used.Load()-allowance, 0))
	}
}

// Crowds reports whether an index of this size, which cannot leave memory, must stop growing. The larger ones stop first, and
// all do before they have exceeded the budget by half the reserve. What others have borrowed does not count, or their messages in flight
// would stop the smallest index.
func (b *Budget) Crowds(index int64) bool {
	return index > 0 && b.Full() && index > b.size+b.reserve/2-(b.used.Load()-b.borrowed.Load())
}

// Trust says how likely an account is to give back soon what it borrows from the reserve.
type Trust int8

// The zero value is Unknown.
const (
	Doubted Trust = iota - 1
	Unknown
	Needy // as unknown, but it has no other place for its bytes
	Trusted
)

// eighths returns how much of the reserve is open to an account. The last eighths stay for those that have proved themselves.
func (t Trust) eighths() int64 {
	switch t {
	case Doubted:
		return 4
	case Unknown:
		return 6
	case Needy:
		return 7
	default:
		return 8
	}
}

// left returns the bytes of the reserve that are open to an account. What one without trust borrows may end up in an index and stay
// there, so for it everything beyond the budget counts as taken.
func (b *Budget) left(t Trust) int64 {
	taken := b.borrowed.Load()
	if t <= Unknown {
		taken = max(taken, b.used.Load()-b.size)
	} else { // borrowed bytes fit into the budget as far as others have given that back
		taken = min(taken, max(b.Used()-b.size, 0))
	}
	return b.reserve/8*t.eighths() - taken
}

// Account is one holder's part of a budget. Its owner guards it. The zero value has no limit.
type Account struct {
	budget *Budget

	used      int64 // its part of Budget.used
	borrowed  int64 // its part of Budget.borrowed
	entrusted int64 // its part of Budget.entrusted
	held      int64 // Use.Own and Use.Shared, as last set
	base      int64 // the lowest value of held since the budget became full; the rest is from the reserve
	trying    bool  // MayTry has allowed more than the reserve has
}

// Account returns a new, empty account.
func (b *Budget) Account() Account { return Account{budget: b} }

// Use is what an account holds, in bytes.
type Use struct {
	Own    int64
	Shared int64 // counted by a Pool, and so only against this account's part of the reserve
	Index  int64 // takes nothing of the reserve from accounts with trust, because it may stay for months
	Moved  bool  // the latest bytes have come from another account, and so are not from the reserve
	Trust  Trust
}

// Set states what the account holds now. Below the budget it writes no shared memory unless the change is large.
func (a *Account) Set(u Use) {
	b := a.budget
	if b == nil {
		return
	}
	held := u.Own + u.Shared
	if a.trying && held > a.held {
		b.delayNextTrial(held - a.held)
	}
	a.held, a.trying = held, false
	if held < a.base || u.Moved || !b.Full() {
		a.base = held
	}
	if borrowed := min(held-a.base, u.Own); borrowed != a.borrowed {
		b.borrowed.Add(borrowed - a.borrowed)
		a.borrowed = borrowed
	}
	var entrusted int64
	if u.Trust > Unknown {
		entrusted = a.borrowed
	}
	if entrusted != a.entrusted {
		b.entrusted.Add(entrusted - a.entrusted)
		a.entrusted = entrusted
	}
	change := u.Own + u.Index - a.used
	if emptied := u.Own+u.Index == 0 && a.used > 0; emptied || change > b.slack || change < -b.slack {
		b.used.Add(change)
		a.used += change
	}
}

// Room returns how many more bytes the account may take for work that is expected to end soon. It is math.MaxInt64 below the budget.
func (a *Account) Room(t Trust) int64 {
	if !a.budget.Full() {
		return math.MaxInt64
	}
	return max(a.part(t)-(a.held-a.base), 0)
}

// part returns how much of the reserve the account may have. Most need only a small part to prove themselves. The large parts of all
// accounts stay within two thirds of the reserve, or a few channels whose consumers hang after a good start would leave nothing.
func (a *Account) part(t Trust) int64 {
	b := a.budget
	open := b.left(t) + a.borrowed
	small := open / 32
	if t <= Unknown {
		return small
	}
	ofOthers := b.entrusted.Load() - a.entrusted
	return max(small, min(open/3, b.reserve/3-ofOthers/2))
}

// IsNearlySpent reports whether the account has taken more than two thirds of what it may have of the reserve.
func (a *Account) IsNearlySpent(t Trust) bool { return a.Room(t) < (a.held-a.base)/2 }

// MayTry reports whether an account that would otherwise have no work may take one piece, although Room is too small for it. So no account
// waits forever, whatever the others hold. Set must follow before the owner unlocks the account, if the piece is taken.
func (a *Account) MayTry(t Trust, size int64) bool {
	b := a.budget
	if b == nil || b.left(t) >= 2*min(size, b.reserve/8) {
		return true
	}
	a.trying = time.Now().UnixNano() >= b.nextTrial.Load()
	return a.trying
}

// delayNextTrial limits what MayTry allows beyond the reserve, for the whole node, to an eighth of that in a minute.
func (b *Budget) delayNextTrial(bytes int64) {
	share := min(8*float64(bytes)/float64(b.reserve), 1)
	b.nextTrial.Store(time.Now().Add(time.Duration(share * float64(time.Minute))).UnixNano())
}

// Borrows reports whether the account has a part of the reserve.
func (a *Account) Borrows() bool { return a.held > a.base }

// ShouldRepay reports whether others may need the part of the reserve that the account has.
func (a *Account) ShouldRepay() bool {
	return a.Borrows() && a.budget.borrowed.Load() > a.budget.reserve/4
}
