package gossip

import (
	"bytes"
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// News reaches the members that have no link to its source because each node passes it on to its neighbours, once.

// maxForwards limits the frames that wait to be forwarded. Further ones are dropped, and their news
// arrives later by other means.
const maxForwards = 1024

// forward is a frame to pass on, and the id of the member that it came from.
type forward struct {
	from  string
	frame []byte
}

// queueForward queues a frame for all neighbours but the peer of from, which may be nil. It never blocks.
func (n *node) queueForward(from *link, frame []byte) {
	f := forward{frame: frame}
	if from != nil {
		f.from = from.peer.id
	}
	select {
	case n.forwards <- f:
	default:
		n.stats.droppedPushes.Add(1)
	}
}

// hasUnlinked reports whether news must be forwarded to reach all members: this node lacks a link to
// a live member, or the mesh is too large to link every pair.
func (n *node) hasUnlinked() bool {
	return n.isLarge() || n.links.count() < n.table.countReachable()
}

// isLarge reports whether the mesh has too many members to link every pair.
func (n *node) isLarge() bool { return n.table.countLive() > n.profile.fullMesh }

// pace returns how long a background loop pauses to batch its work: 0 in a small mesh, plus perMember for each member
// beyond that size. Both the number of changes and the cost of each grow with the mesh.
func (n *node) pace(perMember time.Duration) time.Duration {
	return perMember * time.Duration(max(0, n.table.countLive()-n.profile.fullMesh))
}

// throttle pauses a loop in a large mesh, longer with more members, so that it handles changes in batches.
func (n *node) throttle(ctx context.Context, perMember time.Duration) {
	if pause := n.pace(perMember); pause > 0 {
		sleep.For(ctx, pause)
	}
}

// Each loop pauses this long for every member beyond a full mesh (see pace). Longer pauses delay
// news, and shorter ones cost CPU time while many members change.
const (
	forwardPace = 50 * time.Microsecond
	mergePace   = 150 * time.Microsecond
	notifyPace  = 200 * time.Microsecond
	joinPace    = 500 * time.Microsecond
	digestPace  = time.Millisecond
	spreadPace  = 2 * time.Millisecond
	savePace    = 10 * time.Millisecond
)

// forwardLoop passes frames on: the first after a quiet time at once, and those that follow in one write for each link.
func (n *node) forwardLoop(ctx context.Context) {
	for {
		var batch []forward
		select {
		case <-ctx.Done():
			return
		case f := <-n.forwards:
			batch = append(batch, f)
		}
		for range len(n.forwards) {
			batch = append(batch, <-n.forwards)
		}
		for _, id := range n.Neighbours() {
			if l := n.links.get(id); l != nil {
				n.forwardTo(l, batch)
			}
		}
		n.throttle(ctx, forwardPace)
	}
}

// forwardTo offers l the frames of a batch in one write, except those that came from its peer.
func (n *node) forwardTo(l *link, batch []forward) {
	frames := make([][]byte, 0, len(batch))
	for _, f := range batch {
		if f.from != l.peer.id {
			frames = append(frames, f.frame)
		}
	}
	if len(frames) > 0 {
		n.countPushes(uint64(len(frames)), l.offer(bytes.Join(frames, nil)))
	}
}

func (n *node) countPushes(count uint64, sent bool) {
	if sent {
		n.stats.pushes.Add(count)
	} else {
		n.stats.droppedPushes.Add(count)
	}
}
