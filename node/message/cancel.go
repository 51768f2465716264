package message

// Cancellation is the result of cancelling a message. If the results of a topic's channels differ,
// the highest value counts. Nodes exchange it as a number, so the values must not change.
type Cancellation uint8

const (
	NotFound  Cancellation = iota // no unfinished message has the id
	Cancelled                     // it was waiting or deferred, and will not be delivered
	Running                       // a consumer has it, and it will not be retried
)

// String returns the word that users see.
func (c Cancellation) String() string {
	return [...]string{"unknown", "cancelled", "running"}[min(c, Running)]
}

// Revoked says why a message was taken back before a consumer finished it.
type Revoked uint8

const (
	NotRevoked Revoked = iota
	ByReplace          // a later publish has its id
	ByCancel
)
