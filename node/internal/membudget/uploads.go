package membudget

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// SmallBody is the size up to which a body needs no Upload. A larger one is read in pieces of at
	// most this size, and so holds only one piece that does not count yet.
	SmallBody = 64 << 10

	// An upload has stalled if it takes stallTime for leastProgress bytes. A shorter time would hit
	// links that only lose some packets, and a longer one delays the uploads that wait.
	stallTime     = 4 * time.Second
	leastProgress = 1 << 10

	// newcomerTime is how long an upload may ask for the express turn. It outlasts one holder that stalls.
	newcomerTime = 2 * stallTime

	// stallCheck is the time between two looks for stalled uploads while others wait.
	stallCheck = stallTime / 8
)

// ErrStalled is the error of an upload that was aborted.
var ErrStalled = errors.New("the upload has stalled while others waited for its memory")

// Uploads is an allowance for the large bodies that clients are sending, beside the Budget. A nil Uploads has no limit.
//
// One half is shared: an upload takes from it only the bytes that have arrived. That alone would fill up with parts of
// bodies, none of which can be completed. So an upload that finds no room there waits for a turn, which reserves its
// whole size in the other half. The oldest goes first, and one turn is always given, however large the body is. A
// stalled upload loses its turn, and is aborted only if that is not enough for those that wait.
//
// A crowd of slow uploads, or of those that are about to stall, would keep a quick one in that queue for minutes. So one
// more turn, the express turn, goes to the newest upload. It is taken away after stallTime if another newcomer waits.
//
// An upload that has memory must never wait for another one of the same allowance, or for a node where one does.
type Uploads struct {
	// half is the size of each half, in bytes.
	half int64

	// mu guards the fields below, and those of all uploads.
	mu sync.Mutex

	// shared and reserved are the bytes in use in the two halves.
	shared, reserved int64

	// turns counts the uploads that have a turn, other than the express turn.
	turns int

	// express has had the express turn since expressSince. It is nil while that is free.
	express      *Upload
	expressSince time.Time

	// all holds the uploads that have not ended, and waiting those in Wait. Both have the oldest first.
	all, waiting []*Upload

	// begun and aborted count uploads since the start.
	begun, aborted uint64

	// check calls advance while uploads wait. It is nil unless it is pending.
	check *time.Timer
}

// NewUploads returns an allowance of size bytes, or nil if size is 0.
func NewUploads(size int64) *Uploads {
	if size <= 0 {
		return nil
	}
	return &Uploads{half: size / 2}
}

// Stats returns the bytes that uploads hold or have reserved, how many wait, and how many have been aborted.
func (a *Uploads) Stats() (bytes int64, waiting int, aborted uint64) {
	if a == nil {
		return 0, 0, 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.shared + a.reserved, len(a.waiting), a.aborted
}

// Upload is one large body, from its second piece until it is stored or refused. One goroutine calls its methods.
type Upload struct {
	of     *Uploads
	number uint64
	began  time.Time
	abort  func()

	// most is the bytes that a turn reserves, and arrived is those that have been read.
	most, arrived int64

	// held is the bytes that the upload has added to *half, which is Uploads.shared or Uploads.reserved.
	held int64
	half *int64

	hasTurn, ended bool

	// admitted is closed when the current Wait is over.
	admitted chan struct{}

	// silence is how long the node had waited for the client since its last progress, when the stall
	// clock was last paused. trickled counts the bytes since that progress.
	silence  time.Duration
	trickled int64

	// resumed is since when the stall clock runs. It is zero while the clock is paused.
	resumed time.Time
}

// Begin adds an upload of at most the given size, with its stall clock paused. a is not nil. abort makes the upload's
// reads fail. It is called only while that clock runs, and must neither block nor use the allowance.
func (a *Uploads) Begin(most int64, abort func()) *Upload {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.begun++
	u := &Upload{of: a, number: a.begun, began: time.Now(), abort: abort, most: min(most, a.half), half: &a.shared}
	a.all = append(a.all, u)
	return u
}

// MayRead takes the bytes that have arrived so far, and reports whether another piece may be read. If not, call Wait.
func (u *Upload) MayRead(arrived int64) bool {
	u.of.mu.Lock()
	defer u.of.mu.Unlock()
	u.addProgress(arrived - u.arrived)
	u.arrived = arrived
	switch {
	case u.hasTurn:
		u.hold(u.half, max(u.held, arrived))
	case !u.ended && u.fitsShared():
		u.hold(&u.of.shared, arrived)
	default:
		return false
	}
	return true
}

// Received counts bytes as progress that TLS or compression holds back until their block is complete.
func (u *Upload) Received(bytes int) {
	u.of.mu.Lock()
	defer u.of.mu.Unlock()
	u.addProgress(int64(bytes))
}

// Wait pauses the stall clock, and blocks until another piece may be read. It fails with ErrStalled or the error of
// ctx, and the upload has then ended.
func (u *Upload) Wait(ctx context.Context) error {
	u.Pause()
	a := u.of
	a.mu.Lock()
	if u.ended {
		a.mu.Unlock()
		return ErrStalled
	}
	u.admitted = make(chan struct{})
	i, _ := u.indexIn(a.waiting)
	a.waiting = slices.Insert(a.waiting, i, u)
	a.advance()
	a.mu.Unlock()
	select {
	case <-u.admitted:
		return nil
	case <-ctx.Done():
		u.End()
		return ctx.Err()
	}
}

// Resume starts the stall clock, because the node now waits for the client.
func (u *Upload) Resume() {
	u.of.mu.Lock()
	defer u.of.mu.Unlock()
	if u.resumed.IsZero() {
		u.resumed = time.Now()
	}
}

// Pause stops the stall clock, because the client now waits for the node.
func (u *Upload) Pause() {
	u.of.mu.Lock()
	defer u.of.mu.Unlock()
	if !u.resumed.IsZero() {
		u.silence, u.resumed = u.silence+time.Since(u.resumed), time.Time{}
	}
}

// Complete takes the final size of the body, gives back what was reserved beyond it, and pauses the stall clock.
func (u *Upload) Complete(size int64) {
	u.of.mu.Lock()
	defer u.of.mu.Unlock()
	if !u.ended {
		u.arrived, u.silence, u.resumed = size, 0, time.Time{}
		u.hold(u.half, size)
		u.of.advance()
	}
}

// End gives back the upload's memory. It may be called again.
func (u *Upload) End() {
	u.of.mu.Lock()
	defer u.of.mu.Unlock()
	u.remove()
	u.of.advance()
}

// The callers of all functions below hold Uploads.mu.

// advance lets waiting uploads go on for as long as there is room, or room can be made.
func (a *Uploads) advance() {
	for len(a.waiting) > 0 {
		oldest, newest := a.waiting[0], a.waiting[len(a.waiting)-1]
		switch {
		case a.admit(oldest):
			oldest.wake()
		case a.admitExpress(newest):
			newest.wake()
		default:
			a.checkLater()
			return
		}
	}
}

// admit finds memory for a waiting upload by the gentlest means, and reports whether there was any.
func (a *Uploads) admit(u *Upload) bool {
	for !u.fitsReserved() {
		if u.fitsShared() {
			u.hold(&a.shared, u.arrived)
			return true
		}
		if a.reclaimStalled() {
			continue
		}
		if a.turns > 0 {
			return false
		}
		break
	}
	u.beginTurn()
	a.turns++
	return true
}

// admitExpress gives a waiting upload the express turn, if it may have it.
func (a *Uploads) admitExpress(u *Upload) bool {
	if time.Since(u.began) > newcomerTime {
		return false
	}
	if a.express != nil && time.Since(a.expressSince) >= stallTime {
		a.express.endTurn()
	}
	// Those who have lost the turn keep their bytes, which must not pile up.
	if overdrawn := a.reserved > a.half+a.half/2; overdrawn || a.express != nil {
		return false
	}
	u.beginTurn()
	a.express, a.expressSince = u, time.Now()
	return true
}

// reclaimStalled ends the turn of one stalled upload or, if none has a turn, aborts the largest. It reports whether any
// has stalled.
func (a *Uploads) reclaimStalled() bool {
	var largest *Upload
	now := time.Now()
	for _, u := range a.all {
		switch stalled := !u.resumed.IsZero() && u.silence+now.Sub(u.resumed) >= stallTime; {
		case !stalled:
		case u.hasTurn:
			u.endTurn()
			return true
		case largest == nil || u.held > largest.held:
			largest = u
		}
	}
	if largest == nil {
		return false
	}
	largest.remove()
	largest.abort()
	a.aborted++
	return true
}

func (a *Uploads) checkLater() {
	if a.check != nil {
		return
	}
	a.check = time.AfterFunc(stallCheck, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.check = nil
		a.advance()
	})
}

func (u *Upload) addProgress(bytes int64) {
	if u.trickled += bytes; u.trickled < leastProgress {
		return
	}
	u.trickled, u.silence = 0, 0
	if !u.resumed.IsZero() {
		u.resumed = time.Now()
	}
}

// fitsShared leaves room for smaller uploads, because large batches may be held up for long by their own topic.
func (u *Upload) fitsShared() bool {
	return u.fits(&u.of.shared, u.arrived+min(u.most, u.of.half/4))
}

func (u *Upload) fitsReserved() bool { return u.fits(&u.of.reserved, max(u.most, u.arrived)) }

// fits reports whether a half has room for the upload to hold the given bytes in all.
func (u *Upload) fits(half *int64, bytes int64) bool {
	if half == u.half {
		bytes -= u.held
	}
	return *half+bytes <= u.of.half
}

// hold replaces what the upload holds.
func (u *Upload) hold(half *int64, bytes int64) {
	*u.half -= u.held
	*half += bytes
	u.half, u.held = half, bytes
}

func (u *Upload) wake() {
	u.of.waiting = u.deleteFrom(u.of.waiting)
	close(u.admitted)
}

func (u *Upload) beginTurn() {
	u.hasTurn = true
	u.hold(&u.of.reserved, max(u.most, u.arrived))
}

// endTurn leaves the upload only the bytes that have arrived.
func (u *Upload) endTurn() {
	switch a := u.of; {
	case a.express == u:
		a.express = nil
	case u.hasTurn:
		a.turns--
	}
	u.hasTurn = false
	u.hold(u.half, u.arrived)
}

func (u *Upload) remove() {
	u.ended = true
	u.endTurn()
	u.hold(u.half, 0)
	u.of.all, u.of.waiting = u.deleteFrom(u.of.all), u.deleteFrom(u.of.waiting)
}

// indexIn returns the upload's place in a list that has the oldest first.
func (u *Upload) indexIn(list []*Upload) (i int, found bool) {
	return slices.BinarySearchFunc(list, u, func(a, b *Upload) int { return cmp.Compare(a.number, b.number) })
}

func (u *Upload) deleteFrom(list []*Upload) []*Upload {
	if i, found := u.indexIn(list); found {
		return slices.Delete(list, i, i+1)
	}
	return list
}
