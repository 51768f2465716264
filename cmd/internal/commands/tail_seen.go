package commands

import "hash/maphash"

// seenMessages filters out messages that a history or a search returns twice, because they have moved to another journal
// meanwhile. Timestamps cannot do that: a node that was down may return with older messages that are new to the reader.
type seenMessages struct {
	recent, earlier map[uint64]struct{}
}

// seenLimit is the size of each map.
const seenLimit = 1_500_000

var seenSeed = maphash.MakeSeed()

// add records a message and reports whether it is new. At least the last seenLimit messages are remembered.
func (s *seenMessages) add(m *message) bool {
	type identity struct {
		topic, id, body string
		published       int64
	}
	body := string(m.Base64) // the body counts too, because stock nsqds may give two messages one id and time
	if m.Body != nil {
		body = *m.Body
	}
	key := maphash.Comparable(seenSeed, identity{m.Topic, m.ID, body, m.Timestamp.UnixNano()})
	_, isRecent := s.recent[key]
	_, isEarlier := s.earlier[key]
	if isRecent || isEarlier {
		return false
	}
	if s.recent == nil || len(s.recent) == seenLimit {
		s.earlier, s.recent = s.recent, map[uint64]struct{}{}
	}
	s.recent[key] = struct{}{}
	return true
}
