package seeded

// Faults of deletes. Each switches off one rule of package intents.
const (
	ForgetDeletes  Fault = "forget-deletes"   // only the node that makes a delete saves it
	SendToDeleted  Fault = "send-to-deleted"  // a node sends messages to one that has yet to apply a delete
	RestampInMoves Fault = "restamp-in-moves" // messages that move create their queues as a client would
)

var ofDeletes = []Fault{ForgetDeletes, SendToDeleted, RestampInMoves}
