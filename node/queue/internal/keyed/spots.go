package keyed

import (
	"cmp"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// This file finds and removes single messages anywhere in the lanes. A million may wait behind one key, and a cancel
// or a replace must neither search nor move them.

// spot is where a parked message is.
type spot struct {
	lane *lane

	// position is the message's index in lane.parked, plus lane.first.
	position int
}

func (l *lane) spot(index int) spot { return spot{l, l.first + index} }

func (s spot) message() *message.Message { return &s.lane.parked[s.position-s.lane.first] }

// isGap reports whether an element of lane.parked only stands for a message that was removed.
func isGap(m *message.Message) bool { return *m == message.Message{} }

// waiting counts the lane's parked messages.
func (l *lane) waiting() int { return len(l.parked) - l.gaps }

// spotsByID has the spot of each parked message, but only one for each id. Its methods accept nil.
type spotsByID struct {
	spots map[message.ID]spot

	// peak is the most spots that the map has had. It keeps that memory.
	peak int
}

func (x *spotsByID) bytes() int {
	const spotCost = 56 // in a map that has just grown
	if x == nil {
		return 0
	}
	return x.peak * spotCost
}

func (x *spotsByID) add(s spot) {
	if x != nil {
		x.spots[s.message().ID] = s
		x.peak = max(x.peak, len(x.spots))
	}
}

// remove forgets a spot, and reports whether it was known. Another message may have its id.
func (x *spotsByID) remove(s spot) bool {
	known := x != nil && x.spots[s.message().ID] == s
	if known {
		delete(x.spots, s.message().ID)
	}
	return known
}

// isOversized reports whether a new map would give much memory back.
func (x *spotsByID) isOversized() bool {
	return x != nil && x.peak > readBatch && len(x.spots) < x.peak/4
}

// find returns the spots of the parked messages with some ids, those of each lane in its order. If it returns false, the
// caller must search all lanes: ids is nil, the node has no memory for the map, or two messages have had the same id.
func (ls *lanes) find(ids []message.ID) (spots []spot, found bool) {
	if ids == nil || (ls.byID == nil && ls.channel.State().MemoryShort) {
		return nil, false
	}
	if ls.byID == nil {
		ls.byID = &spotsByID{spots: make(map[message.ID]spot, ls.parked)}
		for _, l := range ls.byKey {
			for i := range l.parked {
				if !isGap(&l.parked[i]) {
					ls.byID.add(l.spot(i))
				}
			}
		}
	}
	if len(ls.byID.spots) != ls.parked {
		return nil, false
	}
	for _, id := range ids {
		if s, isParked := ls.byID.spots[id]; isParked {
			spots = append(spots, s)
		}
	}
	slices.SortFunc(spots, func(a, b spot) int {
		return cmp.Or(cmp.Compare(a.lane.hash, b.lane.hash), cmp.Compare(a.position, b.position))
	})
	return slices.Compact(spots), true
}

// count adds a message that has just been put into a lane to the totals.
func (ls *lanes) count(s spot) {
	m := s.message()
	ls.parked++
	ls.bodyBytes += len(m.Body)
	ls.notDue.add(m.Due)
	ls.byID.add(s)
}

// cut takes a message out of its lane and of the totals, and leaves a gap. closeGaps must follow.
func (ls *lanes) cut(s spot) message.Message {
	m := *s.message()
	ls.parked--
	ls.bodyBytes -= len(m.Body)
	ls.notDue.remove(m.Due)
	if ls.byID.remove(s) && ls.byID.isOversized() {
		ls.byID = nil
	}
	*s.message() = message.Message{}
	s.lane.gaps++
	return m
}

// closeGaps removes the gaps at the front of a lane, and all of them once they are the majority.
func (ls *lanes) closeGaps(l *lane) {
	for l.gaps > 0 && isGap(&l.parked[0]) {
		l.parked, l.first, l.gaps = l.parked[1:], l.first+1, l.gaps-1
	}
	if len(l.parked) == 0 {
		l.parked, l.array = nil, nil
	}
	if l.gaps <= l.waiting() {
		return
	}
	kept := make([]message.Message, 0, l.waiting())
	for i, m := range l.parked {
		if isGap(&m) {
			continue
		}
		if ls.byID.remove(l.spot(i)) {
			ls.byID.spots[m.ID] = l.spot(len(kept))
		}
		kept = append(kept, m)
	}
	l.parked, l.array, l.gaps = kept, nil, 0
}
