package queue

import (
	"cmp"
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// A stop writes the messages in memory to disk. Each queue claims the room for that whenever it unlocks, and a batch
// that would overflow into that room is refused before any channel has it. A batch that fits into memory never asks
// the disk. Nor do requeued messages, dead letters and a user's moves, whose originals free as much as they take.

const (
	// recordCost is what a message takes on disk beside its body: its length, header and due time.
	recordCost = 4 + message.HeaderSize + 16

	// diskBlock is the unit in which most file systems give space to a file.
	diskBlock = 4 << 10

	// blocksPerQueue covers the meta files and partly filled blocks of a queue and of its flight copies.
	blocksPerQueue = 4
)

func sizeOnDisk(batch []message.Message) int64 {
	return int64(bodyBytes(batch) + len(batch)*recordCost)
}

// claimRoom states how many bytes a stop would write for the queue. q.mu is held.
func (q *contents) claimRoom(bytes int64) {
	if q.disk == nil || q.options.Overflow == nil {
		return
	}
	var blocks int32
	if bytes > 0 && !q.released {
		blocks = int32(bytes/diskBlock) + blocksPerQueue
	}
	if change := blocks - q.disk.claimedBlocks; change != 0 {
		if blocks == 0 || q.disk.claimedBlocks == 0 {
			q.options.Overflow.CountClaimant(int64(cmp.Compare(change, 0)))
		}
		q.disk.claimedBlocks = blocks
		q.options.Overflow.Claim(int64(change) * diskBlock)
	}
}

// loadedSizeOnDisk returns what the queue's own loaded messages would take on disk. A stop writes those in flight
// twice, but loses none if only the first copy fits. q.mu is held.
func (q *contents) loadedSizeOnDisk() int64 {
	suspects := q.quarantined().memory
	waiting := int64(q.memory.Len() + q.deferred.Len() + suspects.Len())
	flights := int64(q.inFlight.len())
	inFlight := q.inFlight.bodyBytes() + flights*recordCost
	if relayed := int64(q.inFlight.relayed); relayed > 0 { // the table does not sum their bodies apart
		inFlight = inFlight / flights * (flights - relayed)
	}
	return q.memory.Bytes() + q.deferred.Bytes() + suspects.Bytes() + waiting*recordCost + inFlight
}

// unsavedBytes returns what a stop would write for the channel. c.mu is held.
func (c *Channel) unsavedBytes() int64 {
	if c.contents.hasJournal() && c.policy != nil && c.policy.Durable() {
		return 0
	}
	return c.contents.loadedSizeOnDisk()
}

// unsavedBytes returns what a stop would write for the topic queue. q.mu is held.
func (q *topicQueue) unsavedBytes() int64 {
	if q.wasInMemory {
		return q.loadedSizeOnDisk() + sizeOnDisk(q.batch)
	}
	return q.loadedSizeOnDisk()
}

// overflows reports whether some of a batch would go to the queue's disk queue now. q.mu is held.
func (q *contents) overflows(batch []message.Message) bool {
	exceedsMemory := q.fitting(batch, nil) < len(batch)
	if q.isTopicQueue() || !hasDueTimes(batch) {
		return exceedsMemory
	}
	return !q.affordsDelays() || (exceedsMemory && q.dueOverflows(batch)) // the last one allocates
}

// addTo adds the queue's copy of a batch to a write. size is the batch's sizeOnDisk.
func (q *contents) addTo(w *overflow.Write, r *route, batch []message.Message, size int64) {
	if q.disk == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.overflows(batch) {
		w.ToMemory += size
		return
	}
	w.ToDisk += size
	switch {
	case dropsOldest(r.policy) && !hasDueTimes(batch) && q.depth()+int64(len(batch)) > r.policy.MaxDepth:
		w.Kind = max(w.Kind, overflow.Replacing)
	case q.disk.Available() > 0 || q.disk.Delays().Count() > 0:
		w.Kind = overflow.Growing
	}
	if q.isTopicQueue() && len(r.consuming) > 1 { // its memory will be copied to each channel's
		w.ToMemory += int64(len(r.consuming)-1) * q.loadedSizeOnDisk()
	}
}

// overflowOf returns what a batch for the whole topic would write to disk queues now.
func (t *Topic) overflowOf(r *route, batch []message.Message) overflow.Write {
	if r.open && t.queue.isEmpty() {
		return t.overflowIn(r, r.consuming, batch)
	}
	w := overflow.Write{Topic: t.name, Kind: overflow.Passing}
	t.queue.addTo(&w, r, batch, sizeOnDisk(batch))
	return w
}

// overflowIn is like overflowOf for some channels.
func (t *Topic) overflowIn(r *route, channels []*Channel, batch []message.Message) overflow.Write {
	w, size := overflow.Write{Topic: t.name, Kind: overflow.Passing}, sizeOnDisk(batch)
	for _, c := range channels {
		c.contents.addTo(&w, r, batch, size)
	}
	return w
}

// NextOverflow returns what the smallest publish would write to disk queues now.
func (t *Topic) NextOverflow() overflow.Write {
	r := t.route.Load()
	if r.sink != nil {
		return overflow.Write{}
	}
	return t.overflowOf(r, smallestBatch())
}

// needsRoom reports whether the disk must be asked before a write.
func (t *Topic) needsRoom(w overflow.Write) bool { return w.ToDisk > 0 && t.options.Overflow != nil }

// beginOverflow asks for the room for a write. Unless it fails, endOverflow must follow that.
func (t *Topic) beginOverflow(w overflow.Write) error {
	if !t.needsRoom(w) {
		return nil
	}
	err := t.options.Overflow.Begin(w)
	if err != nil && t.reclaim() {
		return t.options.Overflow.Begin(w)
	}
	return err
}

func (t *Topic) endOverflow(w overflow.Write) {
	if t.needsRoom(w) {
		t.options.Overflow.End(w)
	}
}

// reclaim removes the files of the disk queues that were read to their end, and reports whether there were any.
// Otherwise a worker that keeps up would see its topic refused for messages that it has finished.
func (t *Topic) reclaim() bool {
	freed := t.queue.disk.ReclaimIfEmpty()
	for _, c := range t.route.Load().consuming {
		if c.contents.disk.ReclaimIfEmpty() {
			freed = true
		}
	}
	return freed
}

// AcceptDrained stores a batch of a drain by calling accept, unless that would take the room for a stop. c is the
// only channel that gets the batch, or nil. A sidecar's batch is refused only if it does not fit at all and is for
// several channels, because each attempt would then give some of them another copy.
func (t *Topic) AcceptDrained(c *Channel, batch []message.Message, ofSidecar bool, accept func([]message.Message) error) error {
	var w overflow.Write
	switch r := t.route.Load(); {
	case r.sink != nil:
	case ofSidecar && c == nil && len(r.consuming) > 1:
		w = t.overflowOf(r, batch)
		w.Kind = overflow.Rescue
	case ofSidecar:
	case c != nil:
		w = t.overflowIn(r, []*Channel{c}, batch)
	default:
		w = t.overflowOf(r, batch)
	}
	if w.Kind == overflow.Replacing { // drop-oldest drops nothing for a drain
		w.Kind = overflow.Growing
	}
	if err := t.beginOverflow(w); err != nil {
		return err
	}
	defer t.endOverflow(w)
	return t.MakeRoom(func() error { return accept(batch) })
}

// errNoRoomForCopies holds a batch in the topic queue until consumers have made room.
var errNoRoomForCopies = errors.New("no room for copies")

// copyWithinRoom gives the topic queue's batch to the channels, unless that would take the room for a stop.
// t.queue.copying is held.
func (t *Topic) copyWithinRoom(r *route) error {
	q := &t.queue
	if !awaitNextBatch(q.stillToCopy) {
		w := t.overflowIn(r, q.stillToCopy, q.batch)
		w.Kind = min(w.Kind, overflow.Replacing)
		if t.beginOverflow(w) != nil {
			return errNoRoomForCopies
		}
		defer t.endOverflow(w)
	}
	return q.copyBatch(&t.bodies)
}

// awaitNextBatch reports whether some channels must get a batch however little room there is, because only their
// consumers can free the topic's files. None may have messages on disk, and several must each have a consumer.
func awaitNextBatch(channels []*Channel) bool {
	return !slices.ContainsFunc(channels, func(c *Channel) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.contents.disk.Available() > 0 || (len(channels) > 1 && !c.intake.isConsumed())
	})
}

// hasRoomToStop reports whether a disk that was full could take the messages in memory again. The node's health cannot
// tell, because any small write clears its error, and freed space does not.
func (o *Options) hasRoomToStop() bool {
	hasSpace := o.Overflow == nil || o.Overflow.Check(overflow.Write{Kind: overflow.Replacing}) == nil
	return hasSpace && o.canWriteFile()
}

// fileSizeForDisk returns the size at which disk queues begin a new file. o.Overflow is not nil.
func (o *Options) fileSizeForDisk() int64 {
	full := cmp.Or(max(o.MaxBytesPerFile, 0), never)
	if o.stopping.Load() {
		return min(full, o.Overflow.StopFileSize())
	}
	return min(full, o.Overflow.FileSize())
}
