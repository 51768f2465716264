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
	return []tile{{Name: "Next tick", Value: "in " + admin.FormatDuration(left), Note: v.shortTime(s.NextTick)}}
}
