package seeded

// Faults that take what cannot be counted for empty.
const (
	OverlookUnreadable Fault = "overlook-unreadable" // a disk queue that cannot be read counts as empty
	OverlookClosed     Fault = "overlook-closed"     // a replica whose membership cannot be read is in no list
)

var ofCounts = []Fault{OverlookUnreadable, OverlookClosed}
