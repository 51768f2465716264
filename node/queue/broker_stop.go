package queue

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/node/internal/parallel"
	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A stop saves first and waits afterwards, because whoever sent the signal may kill the process at
// any moment.
//
//	messages            Broker.Save                      Broker.Close
//	waiting, deferred   moves them to the disk queue
//	arriving later      they go straight to that
//	in flight           copies them to a second queue    moves those that are not finished, and removes the copies
//
// A start that finds copies appends them to the disk queue. If Save fails, a Rescue may come before Close.

// Save begins a stop: it ends deliveries for good, and writes nsqd.dat and all messages that are
// only in memory. It waits for nothing but the disk. Consumers can still answer. Memory topics
// refuse publishes from now on; durable ones accept them until Refuse, so that their journals can be
// handed over first. Close follows, and tries again what has failed here.
func (b *Broker) Save() error {
	if b.dirLock == nil || b.options.stopping.Swap(true) { // the broker was never opened, or is stopping already
		return nil
	}
	began := time.Now()
	b.options.stopBegan.Store(&began)
	saves := []func() error{b.metadata.persist}
	for _, t := range b.Topics() {
		if names.Ephemeral(t.name) {
			continue
		}
		t.updateRoute(func(r *route) { r.pausedBy.set(stopping, true) })
		if t.queue.failing.Load() { // a channel's disk has refused a batch, which the paused topic will not retry
			t.queue.finishCopy()
		}
		saves = append(saves, t.queue.save)
		for _, c := range t.route.Load().channels {
			if !c.Ephemeral() {
				c.setPauseReason(stopping, true)
				saves = append(saves, c.save)
			}
		}
	}
	return errors.Join(parallel.Map(saves, closingQueues, func(save func() error) error { return save() })...)
}

// Stopping reports whether Save has been called.
func (b *Broker) Stopping() bool { return b.options.stopping.Load() }

// save writes the messages that wait in the topic's memory to disk, at the beginning of a stop.
func (q *topicQueue) save() error {
	q.mu.Lock()
	return q.unlockAndSave(q.take(everything), q.memory.PushFront)
}

// save writes the channel's messages that are only in memory to disk, at the beginning of a stop.
func (c *Channel) save() error {
	q := &c.contents
	q.disk.Halt() // a batch may be on its way to memory

	// The copies come first, as the disk queue's next sync forgets the messages that it has delivered.
	_, copyErr := c.flightCopies.write(q, selection{states: isInFlight, wants: onlyInMemory})

	c.mu.Lock()
	waiting := q.take(selection{states: isWaiting, wants: onlyInMemory})
	deferred := q.take(selection{states: isDeferred, wants: onlyInMemory})
	if seeded.Sometimes(seeded.SkipFlush, 1) {
		waiting = nil
	}
	if seeded.Sometimes(seeded.DropDeferred, 1) {
		deferred = nil
	}
	return errors.Join(copyErr, q.unlockAndSave(slices.Concat(waiting, deferred), q.pushLoaded))
}

// onlyInMemory reports whether neither a journal nor another node has a loaded message.
func onlyInMemory(m *message.Message) bool { return !m.StoredElsewhere() }

// unlockAndSave writes messages that the caller has taken out of memory. It calls keep, under q.mu,
// with those that the disk refuses.
func (q *contents) unlockAndSave(batch []message.Message, keep func([]message.Message)) error {
	q.saving = int32(len(batch))
	q.unlockAndWake()
	n, err := q.disk.Save(batch)
	q.mu.Lock()
	defer q.unlockAndWake()
	q.saving = 0
	if errors.Is(err, spool.ErrClosed) { // the queue was deleted
		return nil
	}
	if q.options.stopping.Load() {
		q.options.saved.Add(int64(n))
	}
	keep(batch[n:])
	return err
}

// flightCopies keeps a channel's messages in flight on disk while the node stops.
type flightCopies struct {
	// mu is held while queue is used or replaced, and so while waiting for the disk. It is taken before Channel.mu.
	mu sync.Mutex

	queue atomic.Pointer[copyQueue] // nil while there are no copies
}

// copyQueue is the disk queue of a channel's flight copies.
type copyQueue struct {
	*spool.Queue

	// unread says why its copies from the last stop could not be read, or is nil. It never changes.
	unread error
}

func (f *flightCopies) unreadable() error {
	if copies := f.queue.Load(); copies != nil {
		return copies.unread
	}
	return nil
}

// keepUnread leaves copies that could not be read to the next start, so that remove spares them.
func (f *flightCopies) keepUnread() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unreadable() != nil {
		_ = f.queue.Swap(nil).Close(nil) // it has nothing to write
	}
}

// copiesSuffix follows the name of the channel's disk queue. No channel has a plus in its name.
const copiesSuffix = "+flight"

// openCopies opens the extra disk queue that holds copies of the messages in flight while the node stops.
func (q *contents) openCopies() *spool.Queue {
	return spool.Open(FlightCopiesName(q.topic, q.name), q.options.spool(&spool.Health{}), nil)
}

// write saves the selected messages in flight, in case the node is killed while it stops. It returns those
// that the disk has taken.
func (f *flightCopies) write(q *contents, sel selection) ([]message.Message, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	q.mu.Lock() // f.mu stays held, or Channel.Empty could call f.remove before the listed messages are written
	batch := q.list(sel)
	q.mu.Unlock()
	if len(batch) == 0 {
		return nil, nil
	}
	if f.queue.Load() == nil {
		f.queue.Store(&copyQueue{Queue: q.openCopies()})
	}
	n, err := f.queue.Load().Save(batch)
	return batch[:n], err
}

// remove deletes the copies, once their messages are finished, dropped or in the disk queue.
func (f *flightCopies) remove() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	copies := f.queue.Swap(nil)
	if copies == nil {
		return nil
	}
	return copies.Remove()
}

// restoreFlights requeues the messages that were in flight when a stopping node was killed. If the
// disk is full, they wait in memory and their files stay.
func (c *Channel) restoreFlights() error {
	copies := c.contents.openCopies()
	if copies.Unreadable() == nil && copies.Depth() == 0 {
		return copies.Close(nil)
	}
	return c.requeueCopies(copies)
}

// restoreFlightsAgain repeats a restoreFlights that could not read the copies, and has logged why.
func (c *Channel) restoreFlightsAgain() {
	f := &c.flightCopies
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unreadable() != nil && !c.options.stopping.Load() {
		_ = c.requeueCopies(f.queue.Load().Queue)
	}
}

// requeueCopies moves the flight copies to the disk queue. flightCopies.mu is held, or the channel is new.
func (c *Channel) requeueCopies(copies *spool.Queue) error {
	batch, err := readWhole(copies) // they all were in memory before
	if err != nil {
		c.flightCopies.queue.Store(&copyQueue{copies, err})
		return fmt.Errorf("read their copies: %w", err)
	}
	c.mu.Lock()
	if err := c.contents.unlockAndSave(batch, c.contents.pushLoaded); err != nil {
		c.flightCopies.queue.Store(&copyQueue{Queue: copies})
		return err
	}
	c.flightCopies.queue.Store(nil)
	return copies.Remove()
}

func readWhole(q *spool.Queue) (all []message.Message, err error) {
	if err := q.Unreadable(); err != nil {
		return nil, err
	}
	for next := q.Scan(); ; {
		some, err := next()
		if err != nil || len(some) == 0 {
			return all, err
		}
		all = append(all, some...)
	}
}
