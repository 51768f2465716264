package journal

import (
	"cmp"
	"math"
)

// Space manages the free space of the node's disk, which a journal shares with other journals and with disk queues.
type Space interface {
	// HasRoom reports whether the disk has at least the free space that the node keeps in reserve.
	HasRoom() bool

	// Free returns the bytes that can be written, those of the reserve included.
	Free() int64

	// AboveReserve returns the free bytes beyond the reserve. It is negative if that is in use.
	AboveReserve() int64

	// Admit returns ErrFull if a topic must not grow. bytes are those that would then wait to be
	// written, or 0 for a forecast.
	Admit(topic string, bytes int64) error

	// Health returns ErrFull while publishes are refused for lack of space on this disk.
	Health() error

	// Wrote counts the bytes of an entry, which the disk's last answer may lack. It must not block.
	Wrote(bytes int64)

	// Holds states the bytes of all messages that a local journal needs, which the reserve follows.
	Holds(bytes int64)

	// Lacking returns the bytes for which retained messages may be removed early.
	Lacking() int64

	// Expendable returns a test for whether a topic's retained messages may be removed early to free
	// disk space.
	Expendable() func(topic string) bool

	// Shed calls remove to expire retained messages early, unless another journal is making room.
	// remove returns how many messages each topic has lost.
	Shed(remove func() map[string]int64)
}

// space returns o.Space or, if that is nil, a default that relies on the callbacks o.Room and o.Shortage.
func (o *Options) space() Space {
	if o.Space != nil {
		return o.Space
	}
	return soleUser{o}
}

// soleUser is the Space of a journal outside of a node. It treats all topics alike.
type soleUser struct{ o *Options }

func (s soleUser) HasRoom() bool                 { return s.o.Room == nil || s.o.Room() }
func (s soleUser) Free() int64                   { return math.MaxInt64 / 2 } // unlimited, yet safe to add to
func (s soleUser) Expendable() func(string) bool { return func(string) bool { return true } }

// Shed calls remove at once, because no other journal can be making room on the disk.
func (s soleUser) Shed(remove func() map[string]int64) { remove() }

func (s soleUser) AboveReserve() int64 {
	if !s.HasRoom() {
		return 0
	}
	return s.Free()
}

func (s soleUser) Wrote(int64) {}
func (s soleUser) Holds(int64) {}

func (s soleUser) Admit(string, int64) error { return s.Health() }

func (s soleUser) Health() error {
	if !s.HasRoom() {
		return ErrFull
	}
	return nil
}

func (s soleUser) Lacking() int64 {
	if s.o.Shortage == nil {
		return 0
	}
	return s.o.Shortage()
}

// isFull reports whether the disk lacks its reserve, or a write has needed the spare file, as it does under a quota.
func (r *Replica) isFull() bool { return r.spare.used.Load() || !r.o.space().HasRoom() }

// isShortOfSpace reports whether the journal should free space: because this disk is full, or because the disks of most
// replicas are, which Space.Lacking tells.
func (r *Replica) isShortOfSpace() bool { return r.isFull() || r.o.space().Lacking() > 0 }

// admit returns ErrFull if a topic must not grow by some bytes beside those that wait to be written, or while the journal
// uses the emergency space of its spare file.
func (j *Journal) admit(topic string, bytes int64) error {
	if bytes > 0 {
		bytes += j.queued.Load()
	}
	return cmp.Or(j.o.space().Admit(topic, bytes), j.replica.spare.err())
}
