package model

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// excuse is a reason for which a channel may never deliver a message.
type excuse struct {
	name string

	// on is the kind of event at which the model asks applies.
	on      eventKind
	applies func(loss) bool

	// page is the file below docs that allows the loss, and sentence its words there, without markup.
	page, sentence string
}

// excuses holds all of them. A debt ends only with its FIN or through one of these rows, and the first
// that applies counts. A condition must be no wider than its sentence.
var excuses = []*excuse{
	{"the publish got no OK", runEnds, loss.isUnacknowledged,
		"guarantees.md", "If a publish gets no `OK`, the message may or may not be stored"},
	{"the channel is ephemeral", published, loss.isEphemeral,
		"guarantees.md", "Ephemeral topics and channels keep nothing."},
	{"an ephemeral channel took it from the topic", ephemeralOpened, loss.waitsForAnyChannelInMemory,
		"appendix/memory-topics.md", "| a topic with only ephemeral channels | gives them its messages |"},
	{"its topic was a broadcast", published, loss.wasBroadcast,
		"guarantees.md", "A topic with only ephemeral channels passes new messages to them and stores nothing"},
	{"it was too close to a missed delete", published, loss.mayCountAsOlder,
		"appendix/mesh.md", "a message may count as older if it follows the delete by less than two seconds plus the difference of the clocks"},
	{"its node lacked the channel", published, loss.lackedChannel,
		"guarantees.md", "the message is in every channel of its topic on the node that took it"},
	{"a restart made the mesh forget a subscription", published, loss.missedSubscription,
		"appendix/memory-topics.md", "That node learns of the channel only when one of the consumers' nodes is back."},

	{"it was in memory at a crash", crashed, loss.wasInMemory,
		"guarantees.md", "| all survive | messages in memory are lost | messages not yet synced to disk are lost too |"},
	{"it was not synced at a power cut", crashed, loss.wasUnsynced,
		"guarantees.md", "| `durability=disk` | all survive | all survive | all survive but those of the last second |"},
	{"its only disk was lost", crashed, loss.wasOnLostDisk,
		"guarantees.md", "`durability=fsync` | all survive | all survive | all survive | all are lost |"},

	{"memory exceeded a quarter of the disk at a stop", stopped, loss.exceededQuarter,
		"appendix/memory-topics.md", "the messages in memory need more than a quarter of the disk"},
	{"memory grew after the refusals began", stopped, loss.grewAfterRefusals,
		"appendix/memory-topics.md", "memory has grown after the node began to refuse publishes"},
	{"others took the room for a stop", stopped, loss.lostRoomToOthers,
		"appendix/memory-topics.md", "another program or a sidecar's drain has taken the room"},

	{"its queue was deleted", deleted, loss.isInQueue,
		"appendix/mesh.md", "A delete returns when every node has deleted the topic or channel"},
	{"its queue was deleted on its node", deletedLocally, loss.isOnDeletingNode,
		"migration.md", "`--default-scope=local` keeps a delete at port 4151 on that node"},
	{"its channel was deleted node by node", deletedLocally, loss.precedesLastLocalDelete,
		"appendix/mesh.md", "and may also drop a message that is published before the last delete has answered"},
	{"its channel was emptied", emptied, loss.isInChannel,
		"reference/http.md", "Drop the messages of a channel"},
	{"its topic was emptied", emptied, loss.waitsInTopic,
		"reference/http.md", "Drop the messages that no channel has yet"},
	{"waiting messages were dropped", waitingDropped, loss.waitsInChannel,
		"reference/http.md", "Drop a channel's waiting messages on this node. Deferred messages stay"},
	{"it was dropped by its id", droppedByID, loss.isInNamedQueue,
		"reference/http.md", "Deferred messages stay, unless `id` names them. A drop then also takes those in flight."},
	{"a replay skipped it", replayed, loss.isOlderThanReplay,
		"replay.md", "A replay that would drop waiting messages, because they are older than `--from`, is refused without `--skip`"},
	{"it was removed from the topic that it had moved to", removedElsewhere, loss.hasMovedAndIsGone,
		"appendix/failures.md", "collects later dead letters, so deleting it drops them"},

	{"message-ttl dropped it", reported, isAllowed(invariants.Expired),
		"guarantees.md", "With `message-ttl`, expired messages are dropped"},
	{"max-attempts or a rejection dropped it", reported, isAllowed(invariants.Discarded),
		"guarantees.md", "Some settings discard messages: `max-attempts` or a rejection with `dead-letter-topic=off`"},
	{"a filter dropped it", reported, isAllowed(invariants.Filtered),
		"policies.md", "The channel drops the other messages"},
	{"drop-oldest dropped it", reported, isAllowed(invariants.Trimmed),
		"policies.md", "`when-full=drop-oldest` accepts every publish, and drops the oldest waiting messages."},
	{"dedupe left it out", runEnds, loss.isRepeat,
		"guarantees.md", "a publish that is repeated within `dedupe-window` is stored once"},
	{"it was replaced or cancelled", runEnds, loss.isReplaced,
		"scheduling.md", "A publish replaces the unfinished message with that id in every channel"},
	{"unique left it out", runEnds, loss.isSkipped,
		"scheduling.md", "A publish is left out only if each channel that wants it has a job with its id, which runs or is yet to run."},
}

// Excuses returns the names of all reasons for which a message may never come.
func Excuses() (names []string) {
	for _, e := range excuses {
		names = append(names, e.name)
	}
	return names
}

// The conditions follow in the order of their rows.

func (l loss) isUnacknowledged() bool { return !l.msg.stored && l.msg.okBefore == 0 }

func (l loss) isEphemeral() bool { return ephemeral(l.owedTo) }

func (l loss) waitsForAnyChannelInMemory() bool {
	return l.owedTo == anyChannel && l.msg.survives == Stop && !l.isKeptFromChannels()
}

func (l loss) wasBroadcast() bool { return l.owedTo == anyChannel && l.msg.mayBeBroadcast }

func (l loss) lackedChannel() bool {
	return l.owedTo != anyChannel && !l.m.isOnNodeOf(l.msg.topic.channel(l.owedTo), l.msg)
}

func (l loss) missedSubscription() bool {
	c := l.msg.topic.channels[l.owedTo]
	return l.msg.survives == Stop && c != nil && c.subscriptionMayBeUnknown && !c.usedOn[l.msg.node]
}

func (l loss) wasInMemory() bool {
	return l.msg.survives == Stop && l.blow < Wipe && l.isExposedToCrash()
}

func (l loss) wasUnsynced() bool {
	return l.msg.survives == Kill && l.blow == PowerCut && l.isExposedToCrash()
}

func (l loss) wasOnLostDisk() bool {
	return l.msg.survives < Wipe && l.blow == Wipe && l.isExposedToCrash()
}

// isExposedToCrash reports whether the node that has crashed may have had the message, and nothing has
// made it safer than its publish did.
func (l loss) isExposedToCrash() bool {
	isOnDisk := l.m.isSyncedFor(l.msg, l.blow) || l.m.isSafeInDiskQueue(l.msg, l.owedTo, l.event)
	return l.m.mayStore(l.node, l.msg) && !isOnDisk && l.blow > l.msg.raisedTo
}

func (l loss) exceededQuarter() bool {
	return l.isUnsaved() && max(l.memory, l.m.capacity.memoryAtOverflow[l.node]) > l.m.capacity.size/4
}

func (l loss) grewAfterRefusals() bool { return l.isUnsaved() && l.lacking <= l.memoryGrowth() }

func (l loss) lostRoomToOthers() bool {
	return l.isUnsaved() && l.lacking <= l.memoryGrowth()+l.m.capacity.takenByOthers[l.node]
}

// isUnsaved reports whether the node that stops may have the message only in memory.
func (l loss) isUnsaved() bool { return l.m.mayStore(l.node, l.msg) && l.msg.mayBeInMemory(l.owedTo) }

func (l loss) memoryGrowth() int64 { return max(l.memory-l.m.capacity.memoryAtOverflow[l.node], 0) }

// isInQueue reports whether the event is about the debt's channel, or about its whole topic.
// A channel that is deleted also loses its claim to the messages that it has not got yet.
func (l loss) isInQueue() bool { return l.channel == "" || l.channel == l.owedTo || l.isInChannel() }

func (l loss) isOnDeletingNode() bool {
	return l.isInQueue() && l.m.mayStore(l.node, l.msg) && !l.seenElsewhere[l.msg.body]
}

func (l loss) precedesLastLocalDelete() bool {
	mayStore := func(node int) bool { return l.m.mayStore(node, l.msg) }
	return l.channel != "" && l.isInQueue() && slices.ContainsFunc(l.deletedOnAll, mayStore)
}

// isInChannel reports whether the event is about a channel that has the message, or may be the first to get it.
func (l loss) isInChannel() bool {
	return l.channel != "" && l.dependsOn(l.channel) && !l.isKeptFromChannels()
}

// dependsOn reports whether the debt is that of a channel, or that of the topic and the channel may be
// the first to take the message.
func (l loss) dependsOn(channel string) bool {
	if l.owedTo != anyChannel {
		return l.owedTo == channel
	}
	c := l.msg.topic.channels[channel]
	mayExist := l.msg.debts[channel] != nil || (c != nil && l.m.mayExist(l.msg.topic, &c.name))
	return mayExist && l.msg.isTakenBy(channel)
}

// isKeptFromChannels reports whether a pause holds the message in its topic during the event. After a
// fault, a node may learn of the event only when the pause is over.
func (l loss) isKeptFromChannels() bool { return l.m.isHeldByPause(l.msg) && l.m.isStable() }

func (l loss) waitsInTopic() bool {
	mayBeHeldUpByFault := l.msg.mayBeDuplicated && !l.m.isStable()
	return l.channel == "" && (l.msg.mayBeOnlyInTopic() || mayBeHeldUpByFault)
}

func (l loss) waitsInChannel() bool {
	d := l.msg.debts[l.channel]
	isInFlightOrDelayed := d != nil && d.exact && l.m.now() < d.notBefore
	return l.isInChannel() && !isInFlightOrDelayed && !l.m.surelyDeferred(l.msg)
}

func (l loss) isInNamedQueue() bool { return l.isInChannel() || l.waitsInTopic() }

func (l loss) isOlderThanReplay() bool {
	mayBeOlder := l.m.now()-l.msg.began+l.m.skew >= l.age
	return l.isInChannel() && mayBeOlder && !l.m.surelyDeferred(l.msg)
}

func (l loss) hasMovedAndIsGone() bool {
	for _, c := range l.movedTo.channels {
		if l.m.keepsCopiesOf(c, l.msg) {
			return false
		}
	}
	return l.msg.debts[l.owedTo].mayBeInOtherTopic
}

// isAllowed returns the condition that a node has reported a deed, and a policy allows it for this message.
func isAllowed(deed invariants.Deed) func(loss) bool {
	return func(l loss) bool {
		allows := func(p policy) bool { return l.m.allows(p, l.node, l.msg, l.channel, deed) }
		return l.deed == deed && (l.channel == "" || l.dependsOn(l.channel)) && l.m.anyPolicy(l.msg.topic, allows)
	}
}

func (l loss) isRepeat() bool { return !l.msg.stored && l.m.hasTwinInItsPlace(l.msg, l.owedTo) }

func (l loss) isSkipped() bool { return l.msg.hasStandIn(l.owedTo, map[*message]bool{}) }

func (l loss) isReplaced() bool { return l.msg.hasRemover(l.owedTo, map[*message]bool{}) }
