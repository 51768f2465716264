package journal

import "math"

// Space manages the free space of the node's disk, which a journal shares with other journals and with disk queues.
type Space interface {
	// HasRoom reports whether the disk has at least the free space that the node keeps in reserve.
	HasRoom() bool

	// Free returns the bytes that can be written, those of the reserve included.
	Free() int64

	// Admit returns ErrFull if a topic must not grow.
	Admit(topic string) error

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

func (s soleUser) Admit(string) error {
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

// admit returns ErrFull if a topic must not grow, or while the journal uses the emergency space of its spare file.
func (r *Replica) admit(topic string) error {
	err := r.o.space().Admit(topic)
	if err == nil && r.spare.used.Load() {
		return ErrFull
	}
	return err
}
