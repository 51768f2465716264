package queue

import (
	"cmp"
	"errors"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// Health returns the error of the last disk write if that failed, else why topics refuse messages
// for their disk, else nil. It waits for the disk only while that is full.
func (b *Broker) Health() error {
	room := b.options.Overflow
	if room == nil {
		return cmp.Or(b.options.health.Err(), b.options.Journals.Err())
	}
	b.retryFullDisk()
	return cmp.Or(b.options.health.Err(), room.Health(), b.options.Journals.Err())
}

// RecentHealth returns the error of a journal, or of a disk queue within the last ten seconds. It is
// for readiness: a node that is not ready gets no publishes, so no later write would clear the error.
func (b *Broker) RecentHealth() error {
	return cmp.Or(b.options.health.ErrWithin(10*time.Second), b.options.Journals.Err())
}

// retryFullDisk clears the error of a full disk if a file can be written again. Once the backlog is consumed,
// messages pass through memory, so no other write would.
func (b *Broker) retryFullDisk() {
	const pause = 5 * time.Second
	err := b.options.health.Err()
	if !files.NoSpace(err) || b.options.health.ErrWithin(pause) != nil || !b.options.Overflow.MayHaveRecovered() {
		return
	}
	b.options.health.Failed(err) // begins the next pause
	if b.options.canWriteFile() {
		b.options.health.Wrote()
	}
}

// canWriteFile tries the disk with a real file. Free space alone proves nothing under a quota, or without inodes.
func (o *Options) canWriteFile() bool {
	size := int64(1 << 20)
	if o.Overflow != nil {
		size = min(size, o.Overflow.FileSize())
	}
	disk, path := files.On(o.Disk), filepath.Join(o.DataPath, "nsqmesh.space-probe")
	return errors.Join(disk.Overwrite(path, make([]byte, size)), disk.Remove(path)) == nil
}
