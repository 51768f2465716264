package model

import (
	"maps"
	"slices"
	"time"
)

// batch is one publish.
type batch struct {
	topic *topic

	// node is the node that the client has called.
	node int

	// began and ended are the times of the call and of its answer.
	began, ended time.Duration

	delay time.Duration

	// pausedBy is the pause that surely keeps the batch in its topic, or nil.
	pausedBy *change

	// lacksID, lacksKey and lacksJob are set if one of the bodies lacks that field.
	lacksID, lacksKey, lacksJob bool

	// follows is the publish before this one in a pipeline, or nil.
	follows *batch

	// mayAwaitChannels is set if the topic may be new on its node and has several channels. It then holds
	// its messages for a moment, until all those channels exist.
	mayAwaitChannels bool

	// mayLackRoom is set if its node's disk is so full that the node may refuse or forward it.
	mayLackRoom bool

	// durable is set if the batch may be in a journal.
	durable bool

	// answered is set once the call has ended. It then got an OK if acknowledged is set, and an answer that
	// leaves open whether it is stored if unknown is.
	answered, acknowledged, unknown bool

	// stored is set if it was acknowledged, or is durable and a part of it was delivered.
	stored bool
}

// message is what the model knows of one body. The fields that begin with "may" are set when the model
// loses a certainty, and stay set.
type message struct {
	*batch
	place
	identity
	replaceable
	skippable
	moved
	body   string
	fields Fields

	// debts holds the message's state in each channel that may have it.
	debts map[string]*debt

	// sends counts the attempts that nodes have reported, by channel.
	sends map[string]int

	// survives, replicas and retained are the least that any policy under which it may have been stored
	// promises: the worst blow that it outlives, its copies, and its time in the history.
	survives Blow
	replicas int
	retained time.Duration

	// raisedTo is the worst blow that it outlives because its topic was made safer afterwards.
	raisedTo Blow

	// synced is set once it has had the time to reach the disk.
	synced bool

	// storedOn holds the nodes that have reported to store it. A log that moves is not reported.
	storedOn []int

	// mayBeElsewhere is set if it may be on any node: it was forwarded, or its node was drained.
	mayBeElsewhere bool

	// mayBeDuplicated is set if it may be stored twice, because an answer between nodes was lost.
	mayBeDuplicated bool

	// mayBeInTopicQueue is set if it may wait in the topic, and so reach a channel that is created later.
	mayBeInTopicQueue bool

	// mayBeBroadcast is set if its node may have passed it to ephemeral channels without storing it.
	mayBeBroadcast bool

	// predatesDefault is set if a release has stored it whose default durability was lower.
	predatesDefault bool

	// mayBeLost is set after a crash that its durability does not cover. It may then come again, or early.
	mayBeLost bool

	// mayBeReleased is set if an operator may have ended its delay in some channel.
	mayBeReleased bool

	// mayBeDropped is set once a channel that had it is excused.
	mayBeDropped bool

	// mayHaveLeftTopic is set if it may have gone to another topic, as a dead letter or by a move, and back.
	mayHaveLeftTopic bool

	// paid is set once a consumer has finished it while it was owed.
	paid bool

	// reloaded is set if it may have been read from disk at a start.
	reloaded bool

	// clockJumps counts the jumps of its node's wall clock. clockJumpedOnDisk is set if one came while it
	// was in a disk queue.
	clockJumps        int
	clockJumpedOnDisk bool

	// clockWentBack is set if such a jump has made it look newer than it is.
	clockWentBack bool

	// mayLookNewerThan holds the channels that lacked it, and after whose creation a wrong clock may date it.
	mayLookNewerThan []string

	// deleted is the delete of its topic after which it must not come, or nil.
	deleted *change

	// spooled says in which disk queue it is, by channel or "" for the topic.
	spooled map[string]diskQueue

	// trimmable has the same keys, and is true where nothing but trimmedUnread has excused it.
	trimmable map[string]bool

	// wasSpooled is set once any disk queue has had it.
	wasSpooled bool
}

// diskQueue says which node has written a message to a disk queue, and since when it has had the time to sync it. That is
// forever while a killed node is down.
type diskQueue struct {
	node  int
	since time.Duration

	// hasSyncedOriginal is set in a channel's copy of a message that was synced in its topic. The topic keeps
	// that until the copy is synced too.
	hasSyncedOriginal bool
}

// anyChannel is the key of a debt that any channel can pay: the message waits for the first one.
const anyChannel = ""

// debt is a message in one channel.
type debt struct {
	// promised is set if the publish, or a replay, has made the channel owe the message. Otherwise the
	// channel may deliver it, and need not.
	promised bool

	// paid is set once a consumer has finished it.
	paid bool

	// excuse is the row that has let the channel lose it, or nil.
	excuse *excuse

	// forbidden says why it must not be delivered any more, or is empty.
	forbidden string

	// deleted is the delete of its channel after which it must not come, or nil.
	deleted *change

	// mayBeInOtherTopic is set if it may have become a dead letter, or have been moved.
	mayBeInOtherTopic bool

	// attempts is the highest number that a consumer has seen, and deliveries how often one got it.
	attempts, deliveries int

	// heldBy is the receipt of the latest delivery that was surely held, or nil.
	heldBy *Receipt

	// firstAttempts counts the deliveries with the attempt 1, on disks that have a size.
	firstAttempts int

	// sendInGroup is the number of the last send, if that was of a suspected poison message that was not
	// alone, and otherwise 0.
	sendInGroup int

	// confirmed is when its node had surely processed a FIN, or 0.
	confirmed time.Duration

	// sender is the node that has sent it last.
	sender int

	// rejected is set once a consumer has rejected it, after which a node may give it up.
	rejected bool

	// postponed and displaced are set if it has lost its place: by a consumer's wish, or because a node
	// that was short of memory has written it to the end of a disk queue.
	postponed, displaced bool

	delivery delivery
	refund   refund

	// exact is set while nothing has disturbed the debt, so that the next three fields are true of its node.
	exact bool

	// state holds from the time since on.
	state state
	since time.Duration

	// notBefore is the earliest time of the next delivery.
	notBefore time.Duration

	// dropped is when a node last gave it up as its policy allows, and revived when the replay began
	// that has made it a debt again.
	dropped, revived time.Duration
}

type state int

const (
	waiting state = iota // or deferred
	inFlight
	finished
)

// isOwed reports whether a consumer has yet to get and finish the message. d may be nil.
func (d *debt) isOwed() bool { return d != nil && d.promised && !d.paid && d.excuse == nil }

// debt returns the message's debt to a channel. A new one may be paid, and need not be.
func (msg *message) debt(channel string) *debt {
	if msg.debts[channel] == nil {
		msg.debts[channel] = &debt{}
	}
	return msg.debts[channel]
}

func (msg *message) owes(channel string) bool { return msg.debts[channel].isOwed() }

// isOwed reports whether any channel owes the message.
func (msg *message) isOwed() bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(msg.debts)), msg.owes)
}

func (msg *message) mayBeOn(node int) bool { return msg.node == node || msg.mayBeElsewhere }

// mayStore is like mayBeOn, and also uses the nodes' reports, which are complete unless a log has moved.
func (m *Model) mayStore(node int, msg *message) bool {
	isTracked := msg.acknowledged && len(msg.storedOn) > 0 && !msg.mayHaveLeftTopic && !msg.topic.everHadPolicy(policy.isDurable)
	if msg.mayBeElsewhere && isTracked {
		return slices.Contains(msg.storedOn, node)
	}
	if m.hasReports && msg.acknowledged && msg.mayHaveLeftTopic && !m.mayHaveMovedLogs() {
		return node == msg.node || slices.Contains(msg.storedOn, node)
	}
	return msg.mayBeOn(node)
}

// mayWaitInTopic reports whether a message may not have reached its channels.
func (msg *message) mayWaitInTopic() bool { return msg.mayBeDuplicated || msg.mayBeOnlyInTopic() }

// mayBeOnlyInTopic is like mayWaitInTopic, but leaves out a second copy of what the channels have.
func (msg *message) mayBeOnlyInTopic() bool {
	_, isInTopicsDiskQueue := msg.spooled[""]
	mayArriveAgain := msg.mayHaveLeftTopic || !msg.answered
	return msg.mayBeInTopicQueue || isInTopicsDiskQueue || mayArriveAgain
}

// isTakenBy reports whether a message may leave its topic when a channel gets it. An ephemeral channel
// of a durable topic gets only a copy.
func (msg *message) isTakenBy(channel string) bool {
	return !ephemeral(channel) || msg.survives == Stop
}

// isStoredOnce reports whether nothing can have made a second copy of a message, or moved it to another store.
func (m *Model) isStoredOnce(msg *message) bool {
	mayBeCopied := msg.mayBeDuplicated || msg.mayBeLost || msg.mayHaveLeftTopic
	return !mayBeCopied && m.hasKeptPolicy(msg)
}

// hasKeptPolicy reports whether the policy of a message's topic has not changed since the publish.
func (m *Model) hasKeptPolicy(msg *message) bool {
	return !msg.predatesDefault && msg.topic.policy.age(m) > m.now()-msg.began
}

// markInexact makes the debts of a message inexact.
func (msg *message) markInexact() {
	for _, d := range msg.debts {
		d.exact = false
	}
}
