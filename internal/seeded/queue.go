package seeded

// Faults of topics and channels. Each breaks a sentence of docs/guarantees.md.
const (
	SkipChannel         Fault = "skip-channel"         // a publish misses a channel
	MissChannel         Fault = "miss-channel"         // a node misses the news of a channel, and never makes that good
	KeepEphemeral       Fault = "keep-ephemeral"       // an ephemeral channel outlasts its consumers
	DropTimedOut        Fault = "drop-timed-out"       // a message that times out is finished
	ChangeID            Fault = "change-id"            // a message that comes back gets another id
	ReverseBatch        Fault = "reverse-batch"        // messages that are read together come in reverse
	RequeueToFront      Fault = "requeue-to-front"     // a message that comes back goes to the front
	KeepExpired         Fault = "keep-expired"         // only a delivery drops an expired message
	DeleteUnasked       Fault = "delete-unasked"       // a channel that is idle on one node is deleted, whatever the others say
	FilterFieldless     Fault = "filter-fieldless"     // a filter drops bodies that lack its field
	SkipRescue          Fault = "skip-rescue"          // a stop moves no message that its disk refuses
	SkipGrace           Fault = "skip-grace"           // a stopping node waits for no job
	DisclaimAtStop      Fault = "disclaim-at-stop"     // a stopping node tells the next leader that its consumers hold nothing
	DropReleased        Fault = "drop-released"        // a release in the last attempt drops the message
	KeepBatchWhole      Fault = "keep-batch-whole"     // dead letters wait until their whole batch fits into their topic
	SkipPolicyLock      Fault = "skip-policy-lock"     // nodes change one policy at the same time
	KeepJobsLocal       Fault = "keep-jobs-local"      // a node prefers its own busy consumers to the idle ones of other nodes
	PreferBusy          Fault = "prefer-busy"          // a node prefers a busy consumer that has room to an idle one
	ForgetHeld          Fault = "forget-held"          // a journal does not store that a long job is held
	RetryRevoked        Fault = "retry-revoked"        // a job that fails after its cancel is treated like any other
	ForgetInterruptions Fault = "forget-interruptions" // a restart loses the interruptions
)

var ofQueues = []Fault{SkipChannel, MissChannel, KeepEphemeral, DropTimedOut, ChangeID, ReverseBatch, RequeueToFront, KeepExpired, DeleteUnasked,
	FilterFieldless, SkipRescue, SkipGrace, DisclaimAtStop, DropReleased, KeepBatchWhole, SkipPolicyLock, KeepJobsLocal, PreferBusy,
	ForgetHeld, RetryRevoked, ForgetInterruptions}
