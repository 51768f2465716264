// Package seeded makes a node break its guarantees on purpose, so that the torture suite can show that it would notice. Without the
// build tag "seeded", Sometimes is constantly false and the compiler removes the faults. Never ship a binary that is built with the
// tag.
package seeded

import "slices"

// Fault names a bug that can be injected.
type Fault string

const (
	AckBeforeAppend Fault = "ack-before-append" // a publish is answered some time before its messages are stored
	ForgetFinish    Fault = "forget-finish"     // a FIN is accepted but has no effect
	DropDeferred    Fault = "drop-deferred"     // deferred messages are lost at a stop
	LoseDelta       Fault = "lose-delta"        // a change in another node's document counts as received but is not stored
	SkipFlush       Fault = "skip-flush"        // messages in memory are lost at a stop
	SkipApply       Fault = "skip-apply"        // a committed catalog command is sometimes not applied on a node
	DeferByWall     Fault = "defer-by-wall"     // due times are not adjusted when the wall clock is set
	FinishRelayed   Fault = "finish-relayed"    // a message is finished as soon as another node has it for its consumers
	SkipSync        Fault = "skip-sync"         // messages that should be synced before an answer are synced a second later
	OneCopy         Fault = "one-copy"          // a replicated message is on the disk of one node
	ForgetRetained  Fault = "forget-retained"   // a message is now and then missing from its topic's history

	DeliverUnwritten Fault = "deliver-unwritten" // a message with a key is delivered before the journal has that, and the FIN before it
	ReplaceHome      Fault = "replace-home"      // a new home begins without the messages of the old one
	StoreLocally     Fault = "store-locally"     // a node stores a publish itself although the topic's home is elsewhere
	RememberUnstored Fault = "remember-unstored" // an id counts as stored although its write has failed

	BackupUnheld     Fault = "backup-unheld"     // a backup reads the places of channels again for each page
	ForgetDeliveries Fault = "forget-deliveries" // a new leader does not ask which messages consumers still have
	LeaveChannels    Fault = "leave-channels"    // a node forwards or drains messages to one that lacks their channels
)

// Faults returns all faults.
func Faults() []Fault {
	return append([]Fault{AckBeforeAppend, ForgetFinish, DropDeferred, LoseDelta, SkipFlush, SkipApply, DeferByWall, FinishRelayed, SkipSync, OneCopy, ForgetRetained,
		DeliverUnwritten, StoreLocally, ReplaceHome, RememberUnstored, BackupUnheld, ForgetDeliveries, LeaveChannels}, slices.Concat(ofQueues, ofCounts, ofJoins, ofDeletes, ofStorage)...)
}

// ClockVariable is the environment variable that names a file with an offset for the wall clock of a seeded binary: seconds, as an
// 8-byte integer in native byte order. Writing to the file shifts the clock of all processes that use it, and of no others. It works
// on linux/amd64 only.
const ClockVariable = "NSQMESH_SEEDED_CLOCK"

// Variable is the environment variable that chooses the fault of a seeded binary.
const Variable = "NSQMESH_SEEDED_FAULT"
