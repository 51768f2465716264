package queue

import (
	"github.com/nsqmesh/nsqmesh/node/invariants"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A replay moves a channel's cursors. This file does the same for the messages that are not behind them.

// SkipVolatile drops the waiting messages that no journal has, because they were published before the topic was durable. It returns how
// many there are. With preview it only counts them.
func (c *Channel) SkipVolatile(preview bool) (n int64, err error) {
	q := &c.contents
	n = q.disk.Count().Waiting
	if n > 0 && !preview {
		err = q.skipDiskQueue()
	}
	c.mu.Lock()
	defer c.unlockAndDispatch()
	n += q.skip(selection{states: isWaiting, from: onlyFrom(q.disk)}, preview)
	if !preview {
		q.emptied.Add(uint64(n))
	}
	return n, err
}

// SkipUnseen serves a replay that skips ahead. Of the messages read from s but never delivered, it drops the waiting
// ones that are older, and counts the newer ones as staying. With preview it drops nothing.
func (c *Channel) SkipUnseen(s Store, older func(*message.Message) bool, preview bool) (skipped, staying int64) {
	c.mu.Lock()
	defer c.unlockAndDispatch()
	wasSeen := func(m *message.Message) bool { return m.Attempts > 0 }
	newer := func(m *message.Message) bool { return !older(m) }
	staying = c.contents.countLoaded(selection{states: notInFlight, from: onlyFrom(s), wants: newer, except: wasSeen})
	return c.contents.skip(selection{states: isWaiting, from: onlyFrom(s), wants: older, except: wasSeen}, preview), staying
}

// skip drops loaded messages, or only counts them. q.mu is held.
func (q *contents) skip(sel selection, preview bool) int64 {
	if preview {
		return q.countLoaded(sel)
	}
	return q.unload(sel, Finished)
}

// skipDiskQueue drops the waiting messages of the disk queue. Deferred ones must survive, so it reads it if it has any.
func (q *contents) skipDiskQueue() error {
	if q.disk.Deferred() == 0 {
		return q.disk.Empty()
	}
	for left := q.disk.Count().Waiting; left > 0; {
		dropped, took, err := q.dropFrom(store{Store: q.disk, origin: message.FromDisk}, left, invariants.Skipped)
		if err != nil || !took {
			return err
		}
		left -= dropped
	}
	return nil
}
