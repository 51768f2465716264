package seeded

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
