package api

// Weakness is something that leaves the messages of a mesh less guarded than its operator probably thinks.
type Weakness struct {
	// Kind is "differs" for an option on which nodes disagree, "unreadable" for a file that they
	// cannot read, "expires" for a certificate near or past its end, "plain" for unencrypted links,
	// or "unfinished" for a gossip key that not all nodes require yet.
	Kind string `json:"kind"`

	// Option names the flag that is concerned, without its leading dashes.
	Option string `json:"option"`

	// Nodes names the affected nodes. For a difference, those are the ones outside the largest group.
	Nodes []string `json:"nodes"`

	// Grave is set if the problem is critical rather than a warning.
	Grave bool `json:"grave"`

	// Text describes the problem.
	Text string `json:"text"`

	// Next tells the operator what to do.
	Next string `json:"next"`
}
