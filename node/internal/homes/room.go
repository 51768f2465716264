package homes

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// A home without replicas leaves a disk that refuses its topic, because no other node can take those publishes. Its new node must have room
// for the topic twice. The old one has less than that when the topic is gone, so the move is never the reason for a move back.

// crampedTime is how long a disk refuses a topic before its home looks for another one, and again after each try.
const crampedTime = 5 * time.Second

// Disk is the keeper of this node's disk.
type Disk interface {
	// Space returns the free bytes, and how many of them are the reserve.
	Space() (free, reserve int64)

	// Refuses reports whether the disk is too full for a durable topic, and if so the bytes of that.
	Refuses(topic string) (bytes int64, refused bool)
}

// room returns the free bytes beyond the reserve. It is negative on a short disk.
func (h *Homes) room() int64 {
	free, reserve := h.o.Disk.Space()
	return free - reserve
}

// cramped reports whether a topic is refused at its home on this node, which no policy names, and if so its bytes.
func (h *Homes) cramped(topic string, at place, members peers.Members) (bytes int64, _ bool) {
	l := h.policyOf(topic)
	if isReplicated(at.safety) || !l.Homed() || !h.leads(at) || !h.named(l, members).isZero() {
		return 0, false
	}
	return h.o.Disk.Refuses(topic)
}

// staysCramped reports whether that has lasted for crampedTime.
func (h *Homes) staysCramped(topic string, at place, members peers.Members) bool {
	_, cramped := h.cramped(topic, at, members)
	return h.stateOf(topic).setCramped(cramped) >= crampedTime
}

func (s *state) setCramped(cramped bool) (lasted time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !cramped {
		s.cramped = time.Time{}
		return 0
	}
	if s.cramped.IsZero() {
		s.cramped = time.Now()
	}
	return time.Since(s.cramped)
}

// moveToRoom hands a cramped home over, if one of a few other nodes has room for it.
func (h *Homes) moveToRoom(ctx context.Context, topic string) error {
	h.makingRoom.Lock()
	defer h.makingRoom.Unlock()
	defer h.stateOf(topic).setCramped(false)
	r, members := h.recordOf(topic), h.o.Peers.Members()
	bytes, cramped := h.cramped(topic, r.at, members)
	if !cramped {
		return nil
	}
	able := ranked(topic, members.Where(func(m peers.Member) bool { return !m.Self && h.canTake(m) }))
	able = h.usersFirst(topic, able)
	opinions, _ := voteCall.AskAll(ctx, h.o.Peers, able[:min(len(able), jurySize)], ballot{Topic: topic})
	for _, o := range opinions {
		if o.Value.Safety == r.at.safety && o.Value.Room > 2*bytes {
			h.o.Log.Info("moving a home, because the disk is nearly full", "topic", topic, "node", o.From.Name)
			return h.move(ctx, topic, r, place{r.at.safety, o.From.ID})
		}
	}
	return nil
}
