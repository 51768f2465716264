package search

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// pageBytes is the encodedSize of the bodies at which a page is full.
const pageBytes = 4 << 20

// Hit is a message that matches, with the places where it was seen.
type Hit struct {
	Topic string     `json:"topic"`
	ID    message.ID `json:"id"`

	// Timestamp is when the message was published, in Unix nanoseconds.
	Timestamp int64 `json:"timestamp"`

	// Body is the whole body, also if only a part of it has matched. Query.NoBodies leaves it out.
	Body []byte `json:"body"`

	Places []api.Location `json:"places"`

	// Letter says where a dead letter comes from. It is nil for other messages, or if that is unknown.
	Letter *api.Letter `json:"letter,omitempty"`
}

// identity tells messages apart. The id alone may not: stock nsqds number each topic by itself, and may share a node id.
type identity struct {
	id        message.ID
	topic     string
	timestamp int64
}

func (h *Hit) identity() identity { return identity{h.ID, h.Topic, h.Timestamp} }

// addLocations adds locations, replacing earlier ones in the same queue. A message counts as retained only if no queue has
// it.
func (h *Hit) addLocations(locations []api.Location) {
	for _, p := range locations {
		retained := p.State == api.Retained
		if retained && len(h.Places) > 0 {
			continue
		}
		h.Places = append(slices.DeleteFunc(h.Places, func(o api.Location) bool {
			return o.State == api.Retained || (o.Node == p.Node && o.Channel == p.Channel)
		}), p)
	}
	slices.SortFunc(h.Places, func(a, b api.Location) int {
		return cmp.Or(cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Node, b.Node))
	})
}

// hitSet keeps the hits with the lowest ids, as many as fit on a page.
type hitSet struct {
	// most is the number of hits at which the page is full.
	most int

	all map[identity]*Hit

	// bytes is the encodedSize of the bodies in all.
	bytes int

	// through is the id up to which the set is complete. It is maxID until hits are dropped for lack
	// of room.
	through message.ID
}

func newHitSet(most int) *hitSet {
	return &hitSet{most: most, all: map[identity]*Hit{}, through: maxID}
}

// add inserts a found message into the set or, if the set already has it, merges in its locations.
func (s *hitSet) add(h Hit) {
	if known := s.all[h.identity()]; known != nil {
		known.addLocations(h.Places)
		known.Letter = cmp.Or(known.Letter, h.Letter)
		return
	}
	if locations := h.Places; len(locations) > 1 {
		h.Places = nil
		h.addLocations(locations)
	}
	s.all[h.identity()] = &h
	if s.bytes += encodedSize(h.Body); len(s.all) > 2*s.most || s.bytes > 2*pageBytes {
		s.result() // drops the surplus, to bound the memory
	}
}

// result drops the hits that do not fit on a page, and returns the others in order. No hit with an id up to through was
// dropped. Hits with the same id stay together, because a page ends at an id.
func (s *hitSet) result() (hits []Hit, through message.ID) {
	hits, s.bytes = make([]Hit, 0, min(len(s.all), max(s.most, 0))), 0
	for _, key := range slices.SortedFunc(maps.Keys(s.all), func(a, b identity) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.topic, b.topic), cmp.Compare(a.timestamp, b.timestamp))
	}) {
		if n := len(hits); n > 0 && (n >= s.most || s.bytes >= pageBytes) && key.id > hits[n-1].ID {
			s.through = min(s.through, hits[n-1].ID)
		}
		if key.id > s.through {
			delete(s.all, key)
			continue
		}
		hits = append(hits, *s.all[key])
		s.bytes += encodedSize(s.all[key].Body)
	}
	return hits, s.through
}

// upTo returns those of the sorted hits whose ids are at most id.
func upTo(hits []Hit, id message.ID) []Hit {
	if i := slices.IndexFunc(hits, func(h Hit) bool { return h.ID > id }); i >= 0 {
		return hits[:i]
	}
	return hits
}

// mergeHits appends newly found messages to a page of search results. A message that is already there only gains
// locations.
func mergeHits(page, more []Hit) []Hit {
	earlier := make(map[identity]int, len(page))
	for i := range page {
		earlier[page[i].identity()] = i
	}
	page = slices.Grow(page, len(more))
	for _, h := range more {
		if i, found := earlier[h.identity()]; found {
			page[i].addLocations(h.Places)
		} else {
			page = append(page, h)
		}
	}
	return page
}

// roomFor returns how many hits like these fill a page of up to most.
func roomFor(hits []Hit, most int) int {
	if size := bytesOf(hits); size > len(hits) {
		return min(most, (pageBytes-1)/(size/len(hits))+1)
	}
	return most
}

func bytesOf(hits []Hit) (n int) {
	for i := range hits {
		n += encodedSize(hits[i].Body)
	}
	return n
}

// encodedSize returns how many bytes a body takes in the JSON of a page, which can be six times its length.
func encodedSize(body []byte) int {
	if !utf8.Valid(body) {
		return base64.StdEncoding.EncodedLen(len(body))
	}
	const escape = len(`\u0000`)
	n := len(body)
	for _, c := range body {
		switch {
		case c == '"', c == '\\', c == '\b', c == '\f', c == '\n', c == '\r', c == '\t':
			n++
		case c < ' ', c == '<', c == '>', c == '&':
			n += escape - 1
		}
	}
	for _, separator := range []string{"\u2028", "\u2029"} {
		n += bytes.Count(body, []byte(separator)) * (escape - len(separator))
	}
	return n
}
