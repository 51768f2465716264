// Package standing says what an absent member of the mesh means, and when an answer covers a replicated journal. Nodes
// and commands both decide by it, so that they agree.
package standing

// Standing says whether a member is there and, if it is not, how it went. Unlike the status, it does not depend on
// which nodes have restarted since. A node that was drained, forgotten or replaced under its name is no member.
type Standing int

const (
	// Lost means that the member is away without having said goodbye, whether or not the answering node saw it go.
	Lost Standing = iota

	// Stopped means that the member was stopped cleanly with messages, replicas, a home or a vote.
	Stopped

	// StoppedEmpty means that the member was stopped cleanly, and holds nothing.
	StoppedEmpty

	// Up means that the member is alive, or has been silent for only a short time.
	Up
)

// Of returns the standing of a member with the given fields status and empty in /mesh.
func Of(status string, empty bool) Standing {
	switch {
	case status == "alive", status == "suspect":
		return Up
	case status == "left" && empty:
		return StoppedEmpty
	case status == "left":
		return Stopped
	}
	return Lost
}

// IsStopped reports whether the member was stopped cleanly, empty or not.
func (s Standing) IsStopped() bool { return s == Stopped || s == StoppedEmpty }

// Effects is a set of the things that a member's absence causes.
type Effects uint16

const (
	// FailsCheck fails mesh --check, unless --expect permanent nodes are up.
	FailsCheck Effects = 1 << iota

	// FailsStrictCheck does the same to mesh --strict.
	FailsStrictCheck

	// FailsCounts fails status, and the commands that count messages.
	FailsCounts

	// FailsActions clears the field ok of an action, and fails a command that empties a queue.
	FailsActions

	// MayHoldMessages makes counts and actions say that the member may have more.
	MayHoldMessages

	// DelaysBackups makes a backup wait for the member, unless others have all its durable messages.
	DelaysBackups

	// DelaysIdleDeletes keeps idle channels, because consumers may be waiting for the member.
	DelaysIdleDeletes

	// AlertsAsStopped names the member in the metric of stopped members.
	AlertsAsStopped

	// AlertsAsDead counts the member as dead in the metrics, if a node has seen it die.
	AlertsAsDead

	// AlertsUnseen does so even if all other nodes were down when it went.
	AlertsUnseen
)

// Has reports whether the set contains an effect.
func (e Effects) Has(effect Effects) bool { return e&effect != 0 }

// The effects that all kinds of members share.
const (
	ofStopped = MayHoldMessages | DelaysIdleDeletes | AlertsAsStopped
	ofLost    = MayHoldMessages | DelaysIdleDeletes | AlertsAsDead | FailsActions
)

// effects is the one table of what an absent member means. A stop fails little, because scripts must go on working
// during a planned restart. Sidecars come and go, so neither checks nor backups wait for them.
var effects = map[Standing]struct{ permanent, sidecar, idleSidecar Effects }{
	StoppedEmpty: {
		permanent: DelaysIdleDeletes,
	},
	Stopped: {
		permanent:   ofStopped | FailsStrictCheck | DelaysBackups,
		sidecar:     ofStopped,
		idleSidecar: ofStopped,
	},
	Lost: {
		permanent:   ofLost | FailsCounts | FailsCheck | FailsStrictCheck | DelaysBackups | AlertsUnseen,
		sidecar:     ofLost | FailsCounts,
		idleSidecar: ofLost,
	},
}

// Effects returns what the standing means for a permanent node, or for a sidecar.
func (s Standing) Effects(sidecar bool) Effects {
	if sidecar {
		return effects[s].sidecar
	}
	return effects[s].permanent
}

// EffectsOfIdleSidecar returns what the standing means for a sidecar that had no messages when it was last seen.
func (s Standing) EffectsOfIdleSidecar() Effects { return effects[s].idleSidecar }
