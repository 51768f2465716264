package durable

import (
	"errors"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// olderHistory names the messages that are older than the point of a replay, but are stored behind it. An archive has such messages,
// because each drain appends a whole history.
type olderHistory struct {
	cursor *cursor
	point  journal.Point
	from   uint64 // the number at that point

	// Before the replay.
	had    journal.Share
	loaded map[message.ID]bool
}

// olderHistory is called before the cursor moves to a point. It returns nil if there is nothing to leave out.
func (c *cursor) olderHistory(p journal.Point, from uint64) *olderHistory {
	if c.stream.kind != archive {
		return nil
	}
	return &olderHistory{cursor: c, point: p, from: from, had: c.Share(), loaded: c.Unfinished()}
}

// leaveOut takes the messages out of the counts of a move and, without preview, out of the halted cursor. As before the point, those
// stay that a consumer has yet to finish.
func (o *olderHistory) leaveOut(moved *journal.Moved, preview bool) error {
	if o == nil {
		return nil
	}
	return o.cursor.stream.stored.ShareFrom(o.from).EachBefore(o.point, func(older journal.Subset) error {
		finished, unseen := o.had.Skippable(older)
		moved.Again -= int64(len(finished.Messages))
		for _, m := range unseen.Messages {
			if o.loaded[m.ID] { // the channel has counted it as skipped, and the journal as delivered
				moved.Again--
			} else {
				moved.Skipped++
			}
		}
		if preview {
			return nil
		}
		return errors.Join(o.drop(finished), o.drop(unseen))
	})
}

func (o *olderHistory) drop(some journal.Subset) error {
	_, err := o.cursor.Drop(some) // after the move the channel holds none of them
	return err
}

// countFrom returns how many messages a new channel gets if it begins at a point.
func (s *stream) countFrom(p journal.Point) (int64, error) {
	from, err := s.stored.Find(p)
	if err != nil {
		return 0, err
	}
	n := s.stored.Count(from)
	if s.kind == archive {
		err = s.stored.ShareFrom(from).EachBefore(p, func(older journal.Subset) error {
			n -= int64(len(older.Messages))
			return nil
		})
	}
	return n, err
}
