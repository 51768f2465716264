package api

// Weakness is something that leaves the messages of a mesh less guarded than its operator probably thinks.
type Weakness struct {
	Kind   string   `json:"kind"`   // differs, unreadable, expires or plain
	Option string   `json:"option"` // the flag that it is about, without dashes in front
	Nodes  []string `json:"nodes"`  // for a difference, those outside the largest group
	Grave  bool     `json:"grave"`
	Text   string   `json:"text"`
	Next   string   `json:"next"` // what to do
}
