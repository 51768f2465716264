package standing

import (
	"slices"
	"time"
)

// Census says what all nodes hold of one queue, and whether that is everything.
type Census struct {
	// Shares has an entry for each node that has answered and has the topic, sorted by id.
	Shares []Share

	// Gap says why some messages may be out of reach. It is empty if the shares have all.
	Gap string

	// Unsettled says why the shares may have some messages twice, in the wrong state or not at all,
	// although they are in reach. It is empty if their sum is exact.
	Unsettled string

	// LedSince is the moment since which each replicated journal of the queue has had its leader.
	LedSince time.Time

	// HasChannels is set if the topic has a channel that is not ephemeral.
	HasChannels bool

	// HasLetters is set for a dead-letter topic.
	HasLetters bool

	// LettersGoTo names the topic that gets the queue's dead letters. It is empty if they are discarded.
	LettersGoTo string
}

// Share is one node's part of a queue. It travels between nodes, so its JSON names stay.
type Share struct {
	// NodeID and Node are the id and the name of the node. The asker sets them.
	NodeID string `json:"-"`
	Node   string `json:"-"`

	// Mark changes before messages leave for another store, and when the node restarts.
	Mark string `json:"mark"`

	// Unsettled says why the counters are not exact, or is empty. It continues a sentence that begins
	// with the node's name.
	Unsettled string `json:"unsettled"`

	// Suspended is set while the node drains or stops, and lets no user take messages.
	Suspended bool `json:"suspended"`

	HasChannel bool `json:"has_channel"`

	// InTopic counts the messages that have reached no channel yet, whatever their delay.
	InTopic  int64 `json:"in_topic"`
	Waiting  int64 `json:"waiting"`
	Deferred int64 `json:"deferred"`
	InFlight int64 `json:"in_flight"`

	Paused      bool `json:"paused"`
	TopicPaused bool `json:"topic_paused"`
}

// Sum adds up the shares. Each flag is set if any node has it set.
func (c *Census) Sum() (sum Share) {
	for _, s := range c.Shares {
		sum.InTopic += s.InTopic
		sum.Waiting += s.Waiting
		sum.Deferred += s.Deferred
		sum.InFlight += s.InFlight
		sum.HasChannel = sum.HasChannel || s.HasChannel
		sum.Paused = sum.Paused || s.Paused
		sum.TopicPaused = sum.TopicPaused || s.TopicPaused
	}
	return sum
}

// HaveStayed reports whether no message has left the store that had it in the earlier shares, on its
// way to another. A node that has got the topic since then has only newer messages.
func HaveStayed(earlier, later []Share) bool {
	for _, e := range earlier {
		if !slices.ContainsFunc(later, func(l Share) bool { return l.NodeID == e.NodeID && l.Mark == e.Mark }) {
			return false
		}
	}
	return true
}
