package search

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Forecast holds the ids of a node's next matches. The forecasts of all nodes show where the next pages will end.
type Forecast struct {
	IDs []message.ID `json:"ids"`

	// Through is the id up to which IDs is complete.
	Through message.ID `json:"through"`
}

// add notes a match, if it may be among the most with the lowest ids.
func (f *Forecast) add(id message.ID, most int) {
	if id > f.Through {
		return
	}
	f.IDs = append(f.IDs, id)
	isFirstTooMany := len(f.IDs) == most+1 && f.Through == maxID // ids mostly rise, so this cut ends the reading
	if isFirstTooMany || len(f.IDs) > 2*most {
		f.cut(most)
	}
}

// cut sorts the ids, and keeps the most lowest.
func (f *Forecast) cut(most int) {
	slices.Sort(f.IDs)
	if f.IDs = slices.Compact(f.IDs); len(f.IDs) > most {
		f.IDs, f.Through = f.IDs[:most], f.IDs[most-1]
	}
}

// plannedPages returns for how many pages of a size a cursor may hold the ends. Small pages get few, because people
// copy their cursors.
func plannedPages(size int) int { return min(size/8+1, 32) }

// forecastSize returns how many ids the nodes must name together. That is none while the end of the next page is known.
func (c *Cursor) forecastSize(pageSize int) int {
	if len(c.Ends) > 1 {
		return 0
	}
	return pageSize * (plannedPages(pageSize) + 2) // this page comes before them, and a match after them
}

// ShareForecast divides the forecast among the nodes that are asked. Each keeps a quarter and a few pages, because one
// may have all matches.
func (q Question) ShareForecast(nodes int) Question {
	q.Ahead = max(q.Ahead/min(max(nodes, 1), 4), min(q.Ahead, 3*q.Most))
	return q
}

// planPages returns the ids at which pages of a size will end between the ids after and ceiling, if the first has room
// for first hits. It returns nil unless all answers have a forecast.
func planPages(answers []Answer, after, ceiling message.ID, first, size int) (ends []message.ID) {
	var ids []message.ID
	through := ceiling
	for _, a := range answers {
		if a.Forecast == nil {
			return nil
		}
		ids, through = append(ids, a.Forecast.IDs...), min(through, a.Forecast.Through)
	}
	ids = slices.DeleteFunc(ids, func(id message.ID) bool { return id <= after || id > through })
	slices.Sort(ids)
	ids = slices.Compact(ids)
	for n := first; n < len(ids); n += size { // the last match is no end, or its page would promise another
		ends = append(ends, ids[n-1])
	}
	if through == ceiling {
		ends = append(ends, ceiling)
	}
	return ends[:min(len(ends), plannedPages(size))]
}
