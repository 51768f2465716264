package homes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// A home without replicas leaves a disk that refuses its topic, because no other node can take those publishes. Its new node must have space
// for the topic twice. The old one has less than that when the topic is gone, so the move is never the reason for a move back.

// fullDiskTime is how long a disk refuses a topic before its home looks for another one, and again after each try.
const fullDiskTime = 5 * time.Second

// Disk describes the space on this node's disk.
type Disk interface {
	// Space returns the free bytes, and how many of them are the reserve.
	Space() (free, reserve int64)

	// Bytes returns what a topic takes of the disk.
	Bytes(topic string) int64

	// Refuses reports whether the disk is too full for a durable topic, and if so the bytes of that.
	Refuses(topic string) (bytes int64, refused bool)
}

// freeSpace returns the free bytes beyond the reserve. It is negative if less than the reserve is free.
func (h *Homes) freeSpace() int64 {
	free, reserve := h.o.Disk.Space()
	return free - reserve
}

// lacksSpace reports whether this node's disk is too full for a home without replicas that could move to another node.
func (h *Homes) lacksSpace(topic string, at location, members peers.Members) bool {
	_, refused := h.o.Disk.Refuses(topic)
	return refused && !at.safety.Replicated() && h.leads(at) && h.isMovable(topic, at, members)
}

// moveToFreeSpace hands a home on a full disk over, if one of a few other nodes has space for it.
func (h *Homes) moveToFreeSpace(ctx context.Context, topic string) error {
	h.leavingFullDisk.Lock()
	defer h.leavingFullDisk.Unlock()
	defer h.stateOf(topic).diskFull.observe(false) // restarts the wait before the next attempt
	members := h.o.Peers.Members()
	if !h.lacksSpace(topic, h.recordOf(topic).at, members) {
		return nil
	}
	eligible := ranked(topic, members.Where(func(m peers.Member) bool { return !m.Self && h.canTake(m) }))
	err := h.moveToAny(ctx, topic, h.holdersFirst(topic, eligible), "the disk is nearly full")
	if errors.Is(err, errNoSpace) { // the disk has its own alert
		return nil
	}
	return err
}

var errNoSpace = errors.New("no other node has the same policy, and space for it")

// moveToAny hands a home to the first of a few nodes whose policy agrees and whose replicas all have room for twice the
// topic's size. The margin keeps the move from causing a move back.
func (h *Homes) moveToAny(ctx context.Context, topic string, nodes peers.Members, reason string) error {
	r, bytes := h.recordOf(topic), h.o.Disk.Bytes(topic)
	asked := r.at.safety
	if l := h.policyOf(topic); l.FollowsMesh() {
		asked = h.askedSafety(l)
	}
	disagrees := func(a peers.Answer[voteReply]) bool { return a.Value.Safety != asked || a.Value.Room <= 2*bytes }
	agree := func(all peers.Members) bool {
		replies, missing := voteCall.AskAll(ctx, h.o.Peers, all, voteRequest{Topic: topic})
		return len(missing) == 0 && !slices.ContainsFunc(replies, disagrees)
	}
	for node := range slices.Chunk(nodes[:min(len(nodes), maxVoters)], 1) { // each node as a list of one
		if !agree(node) {
			continue
		}
		to, err := h.locationOn(ctx, node, h.policyOf(topic))
		if err != nil || to == r.at || to.safety != r.at.safety { // the record or the policy may have changed
			return err
		}
		if agree(h.nodesOf(to, h.o.Peers.Members()).Where(isUp)) {
			h.o.Log.Info("moving a home", "topic", topic, "node", node[0].Name, "reason", reason)
			return h.move(ctx, topic, r, to)
		}
	}
	return errNoSpace
}
