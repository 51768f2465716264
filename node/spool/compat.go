package spool

// Deprecated: use CheckOn.
func Check(dir string) error { return CheckOn(nil, dir) }

// Deprecated: use UnreadBytesOn.
func UnreadBytes(dir, name string) int64 { return UnreadBytesOn(nil, dir, name) }

// NextDue returns when the next message that Deferred counts becomes due, in Unix nanoseconds, or 0.
//
// Deprecated: use Delays.Start.
func (q *Queue) NextDue() int64 { return q.due.notDue.next(q.o.Clock.Now()) }
