package seeded

// Faults of topics and channels. Each breaks a sentence of docs/guarantees.md.
const (
	IgnoreFailedWrite Fault = "ignore-failed-write" // a publish gets OK although it could not be stored
	SkipChannel       Fault = "skip-channel"        // a publish misses a channel
	KeepEphemeral     Fault = "keep-ephemeral"      // an ephemeral channel outlasts its consumers
	DropTimedOut      Fault = "drop-timed-out"      // a message that times out is finished
	ChangeID          Fault = "change-id"           // a message that comes back gets another id
	ReverseBatch      Fault = "reverse-batch"       // messages that are read together come in reverse
	RequeueToFront    Fault = "requeue-to-front"    // a message that comes back goes to the front
	IgnoreLimits      Fault = "ignore-limits"       // max-rate, max-in-flight and max-depth have no effect
	FilterFieldless   Fault = "filter-fieldless"    // a filter drops bodies that lack its field
	ForgetChannels    Fault = "forget-channels"     // a new topic does not get the channels that it has elsewhere
	IgnorePause       Fault = "ignore-pause"        // a paused channel delivers
	DeliverAtStart    Fault = "deliver-at-start"    // a channel delivers before its node knows what it has missed
	SkipDelete        Fault = "skip-delete"         // a deleted channel stays
)

var ofQueues = []Fault{IgnoreFailedWrite, SkipChannel, KeepEphemeral, DropTimedOut, ChangeID, ReverseBatch, RequeueToFront, IgnoreLimits,
	FilterFieldless, ForgetChannels, IgnorePause, DeliverAtStart, SkipDelete}
