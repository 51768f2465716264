package node

import (
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// DelayLimit returns the longest delay that all nodes keep for the messages of a topic, given this node's
// --max-req-timeout. The channel may be empty. While the mesh has a node of release 1.2, a longer one takes max-defer
// and a durability by policy. Otherwise that node would shorten the delay of a message that it is handed.
func (n *Node) DelayLimit(topic, channel string, maxReqTimeout time.Duration) time.Duration {
	l := n.policies.ForChannel(topic, channel)
	limit := l.DeferLimit(maxReqTimeout)
	waitsInMemory := names.Ephemeral(topic) || names.Ephemeral(channel)
	isAskedFor := l.MaxDefer > 0 && l.WithoutDefault().Durable()
	if waitsInMemory || (!isAskedFor && !n.peers.AllKeepLongDelays()) {
		return min(limit, maxReqTimeout)
	}
	return limit
}

// OutlastsTTL reports whether a channel cuts a worker's delay to --max-req-timeout, because even a new message would
// expire in it.
func (n *Node) OutlastsTTL(topic, channel string, delay time.Duration) bool {
	l := n.policies.ForChannel(topic, channel)
	return l.MaxDefer == 0 && l.MessageTTL > 0 && delay >= l.MessageTTL
}
