package pages

import (
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// tickTiles show the next tick of a schedule, which may be nil.
func tickTiles(v *visit, s *api.Schedule) []tile {
	if s == nil || s.NextTick.IsZero() {
		return nil
	}
	left := max(time.Until(s.NextTick), time.Second)
	return []tile{{Name: "Next tick", Value: "in " + admin.FormatDuration(left), Note: v.dueTime(s.NextTick)}}
}

// takenBackTiles count the messages that publishers have taken back, which are no losses.
func takenBackTiles(q *admin.Queue) []tile {
	if q.Replaced+q.Cancelled == 0 {
		return nil
	}
	return []tile{countTile("Replaced", q.Replaced), countTile("Cancelled", q.Cancelled)}
}

// jobIDTiles count the ids of a topic with replace.
func jobIDTiles(t *admin.TopicDetail) []tile {
	if !t.Sets("replace") {
		return nil
	}
	ids := tile{Name: "Job ids", Value: formatCount(t.JobIDs), Note: "in memory"}
	if t.WithoutID > 0 {
		ids.Note += "; " + plural(t.WithoutID, "message") + " had no id"
	}
	return []tile{ids}
}
