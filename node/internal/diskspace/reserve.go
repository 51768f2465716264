package diskspace

import (
	"fmt"
	"math"

	"github.com/nsqmesh/nsqmesh/node/journal"
)

const (
	// smallestReserve holds some dozen files of a journal that is short of space.
	smallestReserve = 4 << 20

	// smallestForReplicas is the reserve of a small disk with replicas. Their files keep their full
	// size, and their leaders go on writing until gossip has told them of a shortage.
	smallestForReplicas = 192 << 20

	// lastBytes is the space that no publish may take. It is for the records of finishes, and for state files.
	lastBytes = 1 << 20
)

// reserveOf returns the reserve of a disk of total bytes, of which local journals hold or could still take usable: 5 % of
// that, within 4 MB to 1 GB, and at most half of the disk. So the data of other programs needs no reserve.
func reserveOf(usable, total int64) int64 {
	return max(min(1<<30, usable/20), min(smallestReserve, total/2))
}

// reserveForReplicas returns the reserve of a disk with replicas: 5 %, within 192 MB to 1 GB, and at most half.
func reserveForReplicas(total int64) int64 {
	return max(reserveOf(total, total), min(smallestForReplicas, total/2))
}

// harmlessSize returns how many bytes a topic may have on a short disk: refusing so few would gain nothing.
func harmlessSize(reserve int64) int64 { return reserve / 64 }

// level is the free space of a disk beside its reserve, in bytes.
type level struct{ free, reserve int64 }

// unlimited is the level of a disk of unknown size, which is never short.
var unlimited = level{free: math.MaxInt64 / 2}

func (l level) hasRoom() bool { return l.free >= l.reserve }

// floor returns the free space at which only harmless topics go on.
func (l level) floor() int64 { return l.reserve / 2 }

// bottom returns the free space at which all durable topics are refused.
func (l level) bottom() int64 { return min(lastBytes, l.reserve/4) }

// less returns the level after a write.
func (l level) less(bytes int64) level { return level{l.free - bytes, l.reserve} }

// refusedFrom returns the size from which a topic's publishes are refused. As free space falls from the reserve to the
// floor, that size falls from the largest topic's to 0, so large topics are stopped first. A topic smaller than the
// space above the floor is never refused: with a reserve of 1 GB and 700 MB free, one below 200 MB.
func (l level) refusedFrom(use *measurement) int64 {
	switch {
	case l.hasRoom():
		return math.MaxInt64
	case l.free <= l.floor():
		return 0
	}
	left := float64(l.free-l.floor()) / float64(l.reserve-l.floor())
	return max(int64(left*float64(use.largest)), l.free-l.floor())
}

// localRefusedFrom is like refusedFrom for the topics of local journals. Those whose consumers keep up go on down to the
// bottom, because such a journal makes its files fit.
func (l level) localRefusedFrom(use *measurement) int64 {
	return max(l.refusedFrom(use), min(harmlessSize(l.reserve), l.free-l.bottom()))
}

// admit returns journal.ErrFull if a topic has reached limit, which is the size from which topics are refused.
func (u Use) admit(topic string, limit int64) error {
	switch {
	case u.OnDisk[topic] < limit:
		return nil
	case limit == 0:
		return journal.ErrFull
	}
	return fmt.Errorf("%w, and topic %s is among its largest users", journal.ErrFull, topic)
}

// isHarmless reports whether the disk queues of a topic may grow although the disk lacks its reserve.
func (u Use) isHarmless(topic string, reserve int64) bool {
	return !u.Durable || u.OnDisk[topic] < harmlessSize(reserve)
}
