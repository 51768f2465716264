package seeded

// Faults of a node's first join.
const (
	KeepStamps   Fault = "keep-stamps"   // its queues keep their stamps, which old deletes of the mesh cover
	BringDeletes Fault = "bring-deletes" // the deletes that it has made alone count in the mesh
)

var ofJoins = []Fault{KeepStamps, BringDeletes}
