package diskspace

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// errNoRoomToStop refuses a write that would take the room for a stop.
var errNoRoomToStop = fmt.Errorf("%w, and the rest is kept for a clean stop", journal.ErrFull)

// The parts of a disk of total bytes.

// mostKept limits the room for a stop together with its margin, so that a small disk stays useful beside much memory.
func mostKept(total int64) int64 { return total / 4 }

// wholeMargin has room for the state files, and for at least one file of a disk queue, so that a paused topic's backlog
// can be copied to its channels. With a disk of 10 GB and 300 MB in memory, a large backlog is refused when 428 MB are
// left. One of 10 MB needs only stateMargin and its own size, and goes on until 314 MB are left.
func wholeMargin(total int64) int64 { return min(total/16, largestMargin) }

const largestMargin = 128 << 20

// stateMargin is the part of wholeMargin that is for state files, such as nsqd.dat and the registry.
func stateMargin(total int64) int64 { return min(total/64, 4<<20) }

// fileSizeFor returns the size for the files of disk queues. Only whole files are freed, so they are small if the disk
// is small or nearly full. They stay few enough for a meta file, even if they fill the disk.
func fileSizeFor(free, total int64) int64 {
	const mostFiles = 1 << 15
	return min(total/64, max(free/16, 1<<20, total/mostFiles))
}

// StopRoom keeps backlogs out of the space that a stop needs for the messages in memory. It implements overflow.Room.
type StopRoom struct {
	size  func() (free, total int64)
	usage *usageCache
	late  *lateDisk

	// estimate returns the level of the disk without waiting for a slow one.
	estimate func() level

	// off is set if backlogs may fill the disk. The claims are still counted, for warnings.
	off atomic.Bool

	// refusesDurable is set by a refusal of AdmitDurable, so that Health need not ask the disk without one.
	refusesDurable atomic.Bool

	// claimed is the bytes that a stop would have to write now.
	claimed atomic.Int64

	// claimants counts the queues whose bytes those are.
	claimants atomic.Int64

	// writing is the bytes between Begin and End, which a measurement may not show yet.
	writing atomic.Int64

	// total and fileSize come from the last measurement, and are 0 before the first.
	total, fileSize atomic.Int64

	// nearlyFull is set if that measurement found little more than the most that is kept free.
	nearlyFull atomic.Bool

	// measuring guards the next two fields, and is held while the disk is measured for them.
	measuring sleep.Mutex

	// free is the space at the last measurement, less the writes that have begun since.
	free int64

	// freshUntil is when the disk must be measured again, because others write to it too.
	freshUntil time.Time

	// mu guards refused, which holds the last write of each topic if that was refused.
	mu      sync.Mutex
	refused map[string]refusal
}

// refusal is a write that Begin has refused.
type refusal struct {
	overflow.Write
	at time.Time
}

// TurnOff lets backlogs grow until the disk is full.
func (r *StopRoom) TurnOff() { r.off.Store(true) }

// Claim implements overflow.Room.
func (r *StopRoom) Claim(delta int64) { r.claimed.Add(delta) }

// CountClaimant implements overflow.Room.
func (r *StopRoom) CountClaimant(delta int64) { r.claimants.Add(delta) }

// Files returns how many files a stop may have to create now: a data, a meta and a due file for each queue with messages
// in memory, and some state files.
func (r *StopRoom) Files() int64 {
	const perQueue, stateFiles = 3, 8
	return perQueue*r.claimants.Load() + stateFiles
}

// Claimed returns the bytes that a stop would have to write now.
func (r *StopRoom) Claimed() int64 { return r.claimed.Load() }

// Begin implements overflow.Room.
func (r *StopRoom) Begin(w overflow.Write) error {
	r.measuring.Lock()
	err := r.checkLocked(w)
	if err == nil {
		r.free -= w.ToDisk
		r.writing.Add(w.ToDisk)
	}
	r.measuring.Unlock()

	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.refused[w.Topic] = refusal{w, time.Now()}
	} else if w.Kind >= r.refused[w.Topic].Kind { // a write that leaves less says nothing about the refused one
		delete(r.refused, w.Topic)
	}
	return err
}

// End implements overflow.Room.
func (r *StopRoom) End(w overflow.Write) { r.writing.Add(-w.ToDisk) }

// Check implements overflow.Room.
func (r *StopRoom) Check(w overflow.Write) error {
	r.measuring.Lock()
	defer r.measuring.Unlock()
	return r.checkLocked(w)
}

// checkLocked refuses a write only after a new measurement, because consumers may have freed the earlier ones.
func (r *StopRoom) checkLocked(w overflow.Write) error {
	if !time.Now().Before(r.freshUntil) || !r.fits(w) || r.mayOverrate(w) {
		r.measure()
	}
	if r.mayOverrate(w) && r.fits(w) {
		r.late.commit()
		r.measure()
	}
	if !r.fits(w) {
		return errNoRoomToStop
	}
	return nil
}

// mayOverrate reports whether a write would not fit if a late disk has yet to count the earlier ones. r.measuring is held.
func (r *StopRoom) mayOverrate(w overflow.Write) bool {
	uncounted := r.late.uncounted(r.total.Load())
	w.ToDisk += uncounted
	return uncounted > 0 && !r.fits(w)
}

// measure asks the disk for its space. The result lasts longer where that is slow, as on a network volume.
// r.measuring is held.
func (r *StopRoom) measure() {
	const shortest = 10 * time.Millisecond
	began, writing := time.Now(), r.writing.Load()
	r.free = r.updateSizes() - writing
	r.freshUntil = time.Now().Add(min(max(lifeFactor*time.Since(began), shortest), longestLife))
}

// updateSizes asks the disk for its space, sets total, fileSize and nearlyFull, and returns the free bytes.
// It needs no lock.
func (r *StopRoom) updateSizes() int64 {
	const unlimited = math.MaxInt64 / 2
	free, total := r.size()
	if free < 0 || total <= 0 {
		free, total = unlimited, unlimited
	}
	r.fileSize.Store(fileSizeFor(free, total))
	r.total.Store(total)
	r.nearlyFull.Store(free < mostKept(total)+wholeMargin(total))
	return free
}

// fits reports whether a write leaves the space that its kind must. r.measuring is held.
func (r *StopRoom) fits(w overflow.Write) bool {
	if r.off.Load() {
		return true
	}
	total, left := r.total.Load(), r.free-w.ToDisk
	leaves := func(margin int64) bool { return left >= min(r.Claimed()+w.ToMemory+margin, mostKept(total)) }
	switch w.Kind {
	case overflow.Rescue:
		return left >= 0
	case overflow.Passing:
		return leaves(0)
	case overflow.Replacing:
		return leaves(stateMargin(total))
	default: // a small backlog needs only room for a copy of itself
		return leaves(wholeMargin(total)) || leaves(stateMargin(total)+r.usage.recent().Waiting[w.Topic])
	}
}

// AdmitDurable implements overflow.Room. It spares a topic whose consumers keep up, because its retained messages give
// way only at the reserve, and so would never end the refusal.
func (r *StopRoom) AdmitDurable(topic string) error {
	if r.stopsDurableBacklogs() && r.hasLargeBacklog(topic) {
		r.refusesDurable.Store(true)
		return errNoRoomToStop
	}
	return nil
}

// durableMargin returns the margin that durable backlogs leave beside the room for a stop. It is no larger than that room,
// so that a few messages in memory cost them little space.
func (r *StopRoom) durableMargin() int64 { return min(r.Claimed(), largestMargin) }

// stopsDurableBacklogs reports whether the disk is down to the room for a stop and its margin. It waits for the disk only
// if an estimate says so, and never while a stop would fit into the space that journals always leave.
func (r *StopRoom) stopsDurableBacklogs() bool {
	claimed, margin := r.Claimed(), r.durableMargin()
	return claimed > lastBytes && r.estimate().free < claimed+margin && r.Check(overflow.Write{Kind: overflow.Passing, ToMemory: margin}) != nil
}

func (r *StopRoom) hasLargeBacklog(topic string) bool {
	return r.usage.recent().Waiting[topic] >= min(r.durableMargin(), wholeMargin(r.total.Load()))
}

// Health implements overflow.Room.
func (r *StopRoom) Health() error {
	if len(r.refusedTopics()) > 0 {
		return errNoRoomToStop
	}
	return nil
}

// refusedTopics returns the topics that Begin and AdmitDurable refuse. It may name one twice.
func (r *StopRoom) refusedTopics() []string {
	topics := r.stillRefused()
	if !r.refusesDurable.Load() {
		return topics
	}
	if !r.stopsDurableBacklogs() {
		r.refusesDurable.Store(false)
		return topics
	}
	for topic := range r.usage.recent().Waiting {
		if r.hasLargeBacklog(topic) {
			topics = append(topics, topic)
		}
	}
	return topics
}

// stillRefused returns the topics whose last write would be refused again, and forgets the others. So health returns
// without a publish, which a load balancer may no longer send.
func (r *StopRoom) stillRefused() (topics []string) {
	r.mu.Lock()
	all := maps.Clone(r.refused)
	r.mu.Unlock()
	for topic, last := range all {
		if r.lasts(last) {
			topics = append(topics, topic)
			continue
		}
		r.mu.Lock()
		if r.refused[topic] == last {
			delete(r.refused, topic)
		}
		r.mu.Unlock()
	}
	return topics
}

// lasts reports whether the cause of a refusal is still there. An old one counts only while the topic's memory is full.
func (r *StopRoom) lasts(last refusal) bool {
	if time.Since(last.at) < recentRefusal {
		return r.Check(last.Write) != nil
	}
	next := r.usage.nextOverflow(last.Topic)
	if next.ToDisk == 0 {
		return false
	}
	next.ToDisk = min(last.ToDisk, mostKept(r.total.Load())) // the batch may be too large even for an empty disk
	next.ToMemory = last.ToMemory
	return r.Check(next) != nil
}

// IsFull implements overflow.Room.
func (*StopRoom) IsFull(err error) bool { return errors.Is(err, journal.ErrFull) || files.NoSpace(err) }

// MayHaveRecovered implements overflow.Room.
func (r *StopRoom) MayHaveRecovered() bool {
	const severalBatches = 16 << 20
	free, total := r.size()
	return free < 0 || free >= min(severalBatches, mostKept(total))
}

// FileSize implements overflow.Room.
func (r *StopRoom) FileSize() int64 {
	if r.fileSize.Load() == 0 {
		r.updateSizes()
	}
	return r.fileSize.Load()
}

// StopFileSize implements overflow.Room. Each file costs a stop a sync, so it has no limit unless the disk is nearly
// full. There the margin must later hold the retries of a whole file, and at most ten such files fit on a small disk.
func (r *StopRoom) StopFileSize() int64 {
	if r.nearlyFull.Load() {
		return wholeMargin(r.total.Load()) / 2
	}
	return math.MaxInt64
}
