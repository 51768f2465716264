package queue

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
	"github.com/nsqmesh/nsqmesh/node/internal/parallel"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

// rescuedQueues is how many queues a rescue sends at a time. Each batch takes two round trips, so with
// fewer, thousands of short queues would miss the deadline. With more, a kill repeats more batches.
const rescuedQueues = 8

// Rescue is the last attempt for the messages that Broker.Save could not write. It comes before
// Broker.Close, which tries the disk once more for those that Move has left.
type Rescue struct {
	options *Options

	// queues lists the queues that had unsaved messages at the beginning, and unsaved counts those.
	queues  []unsavedQueue
	unsaved int64

	// onDisk holds the messages of each channel that the next start will find although they are in
	// memory. They would come twice if they were moved. Only the channel's own turn in Move adds to its set.
	onDisk map[*contents]map[fingerprint]bool

	moved, lost atomic.Int64
}

// unsavedQueue is a channel or a topic queue in a rescue.
type unsavedQueue struct {
	*contents
	channel *Channel // nil for a topic queue
}

// BeginRescue finds the messages that have no copy on any disk. Call it after a Save that has failed,
// once no more answers of consumers are awaited.
func (b *Broker) BeginRescue() *Rescue {
	r := &Rescue{options: &b.options, onDisk: map[*contents]map[fingerprint]bool{}}
	for _, t := range b.Topics() {
		if names.Ephemeral(t.name) {
			continue
		}
		t.queue.finishCopy()
		r.add(unsavedQueue{contents: &t.queue.contents})
		front := sync.OnceValue(t.queue.frontOnDisk)
		for _, c := range t.route.Load().channels {
			if q := &c.contents; !c.Ephemeral() && r.count(q) > 0 {
				r.onDisk[q] = fingerprints(slices.Concat(c.flightCopies.read(), front()))
				r.add(unsavedQueue{q, c})
			}
		}
	}
	b.options.rescue.Store(r)
	return r
}

func (r *Rescue) add(q unsavedQueue) {
	if n := r.count(q.contents); n > 0 {
		r.queues, r.unsaved = append(r.queues, q), r.unsaved+n
	}
}

// unsavedIn selects the messages of a queue that would be lost with the process.
func (r *Rescue) unsavedIn(q *contents, in states) selection {
	onDisk := r.onDisk[q]
	return selection{states: in, wants: func(m *message.Message) bool { return onlyInMemory(m) && !onDisk[fingerprintOf(m)] }}
}

func (r *Rescue) count(q *contents) int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.countLoaded(r.unsavedIn(q, anyState))
}

// Unsaved returns how many messages had no copy on any disk when the rescue began.
func (r *Rescue) Unsaved() int64 { return r.unsaved }

// Move tries the disk again for each queue, and passes the messages that it still refuses to the function
// that sendFor returns, batch by batch. A queue ends at its first error, and Move returns one of those.
func (r *Rescue) Move(ctx context.Context, sendFor func(topic, channel string) func([]message.Message) error) error {
	return cmp.Or(parallel.Map(r.queues, rescuedQueues, func(q unsavedQueue) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return r.saveOrMove(q, sendFor(q.topic, q.name))
	})...)
}

func (r *Rescue) saveOrMove(q unsavedQueue, send func([]message.Message) error) error {
	err := r.saveAgain(q)
	if err == nil || syserr.TooManyFiles(err) { // Close comes after the clients have gone, and must not wait for a slow link
		return err
	}
	if q.channel != nil {
		send = q.channel.countingMoved(send)
	}
	for _, in := range [...]states{notInFlight, anyState} { // jobs in flight go last, because they may yet be finished
		m := move{selection: r.unsavedIn(q.contents, in), send: send}
		err := q.moveLoaded(&m)
		if r.moved.Add(int64(m.done)); err != nil {
			return err
		}
	}
	return nil
}

// saveAgain repeats Broker.Save for the unsaved messages of a queue.
func (r *Rescue) saveAgain(q unsavedQueue) error {
	keep := q.memory.PushFront
	var copyErr error
	if q.channel != nil {
		var copied []message.Message
		copied, copyErr = q.channel.flightCopies.write(q.contents, r.unsavedIn(q.contents, isInFlight))
		maps.Copy(r.onDisk[q.contents], fingerprints(copied))
		keep = q.pushLoaded
	}
	q.mu.Lock()
	return errors.Join(copyErr, q.unlockAndSave(q.take(r.unsavedIn(q.contents, notInFlight)), keep))
}

// closeDisk writes the last messages of a queue and closes its files. It counts those that are lost.
func (r *Rescue) closeDisk(q *contents, rest []message.Message) error {
	unsaved, copied := memqueue.Split(rest, r.unsavedIn(q, anyState).wants)
	n, err := q.disk.Save(unsaved)
	r.options.saved.Add(int64(n + len(copied)))
	r.lost.Add(int64(len(unsaved) - n))
	return errors.Join(err, q.disk.Close(copied))
}

// Result says what the whole stop has done with the messages in memory, each counted once for each of its
// channels. It is complete after Broker.Close.
func (r *Rescue) Result() (saved, moved, lost int64) {
	return r.options.saved.Load(), r.moved.Load(), r.lost.Load()
}

func fingerprints(batch []message.Message) map[fingerprint]bool {
	all := make(map[fingerprint]bool, len(batch))
	for i := range batch {
		all[fingerprintOf(&batch[i])] = true
	}
	return all
}

// frontOnDisk reads the batch that finishCopy may have returned to the files although some channels have
// it, and perhaps a few more messages. It leaves out those that cannot be read.
func (q *topicQueue) frontOnDisk() (front []message.Message) {
	for next, size := q.disk.Scan(), 0; len(front) < copyBatch && size < 2*MoveBytes; {
		some, _ := next()
		if len(some) == 0 {
			break
		}
		front, size = append(front, some...), size+bodyBytes(some)
	}
	return front
}

// read returns the copies, as far as they can be read.
func (f *flightCopies) read() (all []message.Message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if copies := f.queue.Load(); copies != nil {
		all, _ = readWhole(copies.Queue)
	}
	return all
}
