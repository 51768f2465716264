package pages

import "github.com/nsqmesh/nsqmesh/admin"

// takenBackTiles count the messages that publishers have taken back, which are no losses.
func takenBackTiles(q *admin.Queue) []tile {
	switch {
	case q.Replaced+q.Cancelled == 0:
		return nil
	case q.Replaced == 0: // the topic may have unique
		return []tile{countTile("Cancelled", q.Cancelled)}
	}
	return []tile{countTile("Replaced", q.Replaced), countTile("Cancelled", q.Cancelled)}
}

// jobIDTiles count the ids of a topic with replace or unique.
func jobIDTiles(t *admin.TopicDetail) []tile {
	if !t.Sets("replace") && !t.Sets("unique") {
		return nil
	}
	ids := tile{Name: "Job ids", Value: formatCount(t.JobIDs), Note: "in memory"}
	if t.WithoutID > 0 {
		ids.Note += "; " + plural(t.WithoutID, "message") + " had no id"
	}
	return []tile{ids}
}
