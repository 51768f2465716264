package node

import (
	"math"
	"sync/atomic"
	"time"
)

// Disk keeps a reserve on the disk of a node, so that consumers can still finish durable messages when it is nearly full.
type Disk struct {
	measure   func() (free, total int64)
	started   time.Time
	roomUntil atomic.Int64 // nanoseconds after started until which HasRoom need not measure
}

// NewDisk returns the Disk whose available and total bytes measure returns. They are -1 if they are unknown.
func NewDisk(measure func() (free, total int64)) *Disk {
	return &Disk{measure: measure, started: time.Now()}
}

// HasRoom reports whether the disk has room for more durable messages. Each publish calls it, so it spares the system call while the disk
// is far from full.
func (d *Disk) HasRoom() bool {
	const ample, ampleFor = 2 << 30, 100 * time.Millisecond // no node writes that much in that time
	now := time.Since(d.started)
	if now < time.Duration(d.roomUntil.Load()) {
		return true
	}
	free, reserve := d.space()
	if free >= reserve+ample {
		d.roomUntil.Store(int64(now + ampleFor))
	}
	return free >= reserve
}

// Shortage returns the bytes that the disk lacks of its reserve.
func (d *Disk) Shortage() int64 {
	free, reserve := d.space()
	return max(0, reserve-free)
}

// space returns the free bytes of the disk, and how many of them are its reserve. A journal needs up to 192 MB to free space.
func (d *Disk) space() (free, reserve int64) {
	free, total := d.measure()
	if free < 0 { // unknown
		return math.MaxInt64, 0
	}
	return free, max(min(1<<30, total/20), min(192<<20, total/2))
}
