package invariants

import "sync/atomic"

// Deed is an event: something that a queue does with a message, and that no client can see for sure.
type Deed string

const (
	Stored    Deed = "stored"    // taken from a client or from another node
	Sent      Deed = "sent"      // to a consumer or a relay, which counts as an attempt
	Recalled  Deed = "recalled"  // a journal takes back what it has lent, because another node will lead it
	Expired   Deed = "expired"   // dropped by message-ttl
	Discarded Deed = "discarded" // dropped by max-attempts
	Dead      Deed = "dead"      // on its way to the dead-letter topic
	Late      Deed = "late"      // on its way to the default dead-letter topic, because it is newer than a late delete
	Filtered  Deed = "filtered"  // dropped by a filter
	Revoked   Deed = "revoked"   // a loaded copy is dropped, because the message was replaced or cancelled
	Trimmed   Deed = "trimmed"   // dropped by max-depth
	Skipped   Deed = "skipped"   // dropped by a replay
	Unused    Deed = "unused"    // the whole channel is about to be deleted by channel-idle-delete
	Stamped   Deed = "stamped"   // a move gives a creation stamp to the cursor of a channel whose name has been deleted
	Spooled   Deed = "spooled"   // written to a disk queue
	Unspooled Deed = "unspooled" // read from there, or about to be removed
)

// Queue names a channel of a node or, without Channel, the queue of a topic.
type Queue struct{ DataPath, Topic, Channel string }

var listener atomic.Pointer[func(Queue, Deed, string)]

// Listen makes f get all reports until restore is called. f is called with locks of the node held. Reports need no build tag, so that the
// simulation judges alike in every build.
func Listen(f func(q Queue, event Deed, body string)) (restore func()) {
	listener.Store(&f)
	return func() { listener.Store(nil) }
}

// Listening reports whether a simulation is watching what queues do with their messages.
func Listening() bool { return listener.Load() != nil }

// Report tells a simulation, if one listens, what the queue has done with a message. body is empty if it is not at
// hand.
func (q *Queue) Report(event Deed, body string) {
	if f := listener.Load(); f != nil {
		(*f)(*q, event, body)
	}
}

// ReportUnread tells a simulation what has happened to n messages whose bodies the queue has not read.
func (q *Queue) ReportUnread(event Deed, n int64) {
	for ; n > 0 && Listening(); n-- {
		q.Report(event, "")
	}
}
