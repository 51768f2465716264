package spool

import (
	"cmp"
	"errors"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Options configures a Queue. Sizes are in bytes.
type Options struct {
	// Dir is the data directory, which must exist.
	Dir string

	// Listing is shared by the queues of Dir. If it is nil, each queue reads the directory itself.
	Listing *Listing

	// Disk and Clock let tests replace the machine's own, which nil stands for.
	Disk  files.System
	Clock *message.Clock

	// MaxBytesPerFile is the size at which a new data file is begun. Zero means no limit.
	MaxBytesPerFile int64

	// FileSize replaces MaxBytesPerFile unless it is nil. It is called for each batch.
	FileSize func() int64

	// MaxMsgSize is the largest body that a stock nsqd would read back. A larger one ends its file.
	MaxMsgSize int64

	// A queue is synced after SyncEvery reads and writes, within SyncTimeout after the first unsynced one, and when it is closed.
	// 0 turns that one trigger off. With SyncEvery 1 a batch is synced before Put returns.
	SyncEvery   int64
	SyncTimeout time.Duration

	// MaxDefer caps the delays that are loaded from disk, because a longer one means that a clock was
	// wrong.
	MaxDefer time.Duration

	// Copying is a semaphore for the queues that hold a batch of due messages in memory. Nil is no limit.
	Copying chan struct{}

	// OnUse is called with true when the queue begins to use its files, and with false when it stops.
	// It must not block.
	OnUse func(begins bool)

	// Health records the result of every Put.
	Health *Health

	Log *slog.Logger
}

// ErrClosed is returned by a Queue that is closed or removed. Clients of a node see the text, which is that of a stock nsqd.
var ErrClosed = errors.New("exiting")

const never = math.MaxInt64

// settings are the Options that a Queue keeps beside its queueFiles. Every idle channel pays for their size.
type settings struct {
	FileSize              func() int64
	SyncEvery             int64
	SyncTimeout, MaxDefer time.Duration

	Listing *Listing
	Clock   *message.Clock
	Copying chan struct{}
	OnUse   func(begins bool)
	Health  *Health
	Log     *slog.Logger
}

func (o *Options) settings() settings {
	orNever := func(limit int64) int64 { return cmp.Or(max(limit, 0), never) }
	fileSize := o.FileSize
	if fixed := orNever(o.MaxBytesPerFile); fileSize == nil {
		fileSize = func() int64 { return fixed }
	}
	return settings{
		FileSize: fileSize, SyncEvery: orNever(o.SyncEvery), SyncTimeout: o.SyncTimeout, MaxDefer: o.MaxDefer,
		Listing: o.Listing, Clock: o.Clock, Copying: o.Copying, OnUse: o.OnUse, Health: o.Health, Log: o.Log,
	}
}

// Health holds the last disk error until a write succeeds, whichever queue either belongs to. That is the rule of a stock nsqd,
// so /ping turns OK again with the first message that reaches the disk.
type Health struct {
	// failure is nil if the last write has succeeded.
	failure atomic.Pointer[failedWrite]
}

// failedWrite holds the error of a write, and when it happened.
type failedWrite struct {
	err error
	at  time.Time
}

// Failed stores the error of a write.
func (h *Health) Failed(err error) { h.failure.Store(&failedWrite{err, time.Now()}) }

// Wrote clears the error. It is called after every write, so it avoids the atomic store if there is no error.
func (h *Health) Wrote() {
	if h.failure.Load() != nil {
		h.failure.Store(nil)
	}
}

// Err returns the error, or nil.
func (h *Health) Err() error { return h.ErrWithin(never) }

// ErrWithin is like Err for an error that is younger than d.
func (h *Health) ErrWithin(d time.Duration) error {
	if p := h.failure.Load(); p != nil && time.Since(p.at) < d {
		return p.err
	}
	return nil
}
