package seeded

import "slices"

// Faults of deletes. Each switches off one rule of package intents.
const (
	ForgetDeletes  Fault = "forget-deletes"   // only the node that makes a delete saves it
	SendToDeleted  Fault = "send-to-deleted"  // a node sends messages to one that has yet to apply a delete
	RestampInMoves Fault = "restamp-in-moves" // messages that move create their queues as a client would
	DeleteNewerLog Fault = "delete-newer-log" // a late delete also removes a replicated log that is newer than itself
	GuessOldStamp  Fault = "guess-old-stamp"  // a guessed stamp ignores the deletes that its node has seen and forgotten
	ForgetDrained  Fault = "forget-drained"   // no node saves a delete for a drained one
	SkipEcho       Fault = "skip-echo"        // a committed change reaches a node only through its catalog
)

var ofDeletes = []Fault{ForgetDeletes, SendToDeleted, RestampInMoves, DeleteNewerLog, GuessOldStamp, ForgetDrained, SkipEcho}

// RemovesSafetyNets reports whether the chosen fault lets a create or delete come late. Dead letters and the messages that
// a node keeps would make up for it, so that nothing would show whether the model notices the loss.
func RemovesSafetyNets() bool {
	return slices.ContainsFunc([]Fault{SkipEcho, ForgetDeletes, ForgetDrained, GuessOldStamp, DeleteNewerLog, KeepStamps, MissChannel, StartUnaware},
		func(f Fault) bool { return Sometimes(f, 1) })
}

// StartUnaware is made by the simulation, which starts a node without its mesh.
const StartUnaware Fault = "start-unaware"
