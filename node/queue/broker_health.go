package queue

import (
	"cmp"
	"errors"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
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
// messages pass through memory, so no other write would. Free space alone proves nothing under a quota, or without inodes.
func (b *Broker) retryFullDisk() {
	const pause, size = 5 * time.Second, 1 << 20
	err := b.options.health.Err()
	if !files.NoSpace(err) || b.options.health.ErrWithin(pause) != nil || !b.options.Overflow.MayHaveRecovered() {
		return
	}
	b.options.health.Failed(err) // begins the next pause
	disk, path := files.On(b.options.Disk), filepath.Join(b.options.DataPath, "nsqmesh.space-probe")
	if errors.Join(disk.Overwrite(path, make([]byte, min(size, b.options.Overflow.FileSize()))), disk.Remove(path)) == nil {
		b.options.health.Wrote()
	}
}
