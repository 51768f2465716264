package replicas

// RoomElsewhere reports whether most copies have room.
//
// Deprecated: Use Cramped.
func (d OtherDisks) RoomElsewhere() bool { return !d.Cramped() }
