package backup

import "slices"

// A message that a drain has moved is in the history, and in a stream of each channel that needs it. A backup makes one record of these
// twins, so that it is counted and restored once. Those that are far apart in their streams stay apart, as they were in the mesh.

// twins holds the indexes of a batch's records. A nil one joins none.
type twins map[identity]int

// join adds a record's channels to its twin among the records, and reports whether there is one.
func (t twins) join(records []Record, r *Record) bool {
	i, found := t[identity{r.ID, r.Timestamp}]
	if !found || r.Waiting || records[i].Waiting || records[i].Body != r.Body {
		return false
	}
	first := &records[i]
	if r.Retained && !first.Retained {
		first.Retained, first.Progress, first.Source = true, r.Progress, r.Source
	}
	for _, p := range r.Channels {
		if !slices.ContainsFunc(first.Channels, func(known Pending) bool { return known.Channel == p.Channel }) {
			first.Channels = append(first.Channels, p)
		}
	}
	return true
}

func (t twins) note(r *Record, index int) {
	if t != nil {
		t[identity{r.ID, r.Timestamp}] = index
	}
}
