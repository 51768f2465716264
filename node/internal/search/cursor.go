package search

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// Cursor says how far a search has come. It names no message that is wanted, so it gives nobody a right.
type Cursor struct {
	Period   Period          `json:"period,omitzero"` // here, so that "the last ten minutes" do not move between pages
	Floor    message.ID      `json:"floor,omitempty"` // ceiling of the round before
	After    message.ID      `json:"after,omitempty"` // last id that was listed of this round; 0 if it has not begun
	Spans    map[string]Span `json:"spans,omitempty"` // by store
	Searched int64           `json:"searched,omitempty"`
	Found    bool            `json:"found,omitempty"` // the message with the wanted id, so only its dead letters are left to find

	// A search may have several queries, and takes the first that matches anything.
	Query   int  `json:"query,omitempty"`
	Matched bool `json:"matched,omitempty"` // on an earlier page
}

// Period is a range of timestamps without its end. 0 is no limit.
type Period struct {
	From  int64 `json:"from,omitempty"`
	Until int64 `json:"until,omitempty"`
}

func (p Period) includes(timestamp int64) bool {
	return timestamp >= p.From && (p.Until == 0 || timestamp < p.Until)
}

// Span holds positions in a store.
type Span struct {
	From uint64 `json:"from,omitempty"` // where the round begins
	Seen uint64 `json:"seen,omitempty"` // before this, the messages up to the floor are listed
	To   uint64 `json:"to,omitempty"`   // where a round that has begun ends
}

// Reached returns the approximate publish time up to which the search has read, or the zero time at its start.
func (c *Cursor) Reached() time.Time {
	if id := max(c.Floor, c.After); id != 0 {
		return time.Unix(0, id.Time()).UTC()
	}
	return time.Time{}
}

// withinRound returns the search cursor for a page that filled up before all hits were listed. The next page reads the
// same slice of each disk queue and journal again, and skips the ids up to After.
func (c Cursor) withinRound(round Answer) Cursor {
	spans := c.unanswered(round)
	for name, r := range round.Stores {
		s := c.Spans[name]
		s.To = r.End
		spans[name] = s
	}
	c.After, c.Spans = round.Through, spans
	return c
}

// afterRound returns the search cursor once all hits up to the id ceiling are listed. Each disk queue or journal
// resumes at its first match above the ceiling or, without one, where reading stopped.
func (c Cursor) afterRound(round Answer, ceiling message.ID) Cursor {
	spans := c.unanswered(round)
	for name, r := range round.Stores {
		s := Span{From: r.End, Seen: r.End}
		if i := slices.IndexFunc(r.Marks, func(m Mark) bool { return m.ID > ceiling }); i >= 0 {
			s.From = r.Marks[i].At
		}
		spans[name] = s
	}
	c.Floor, c.After, c.Spans, c.Searched = ceiling, 0, spans, c.Searched+round.fresh()
	return c
}

// unanswered returns the read positions of the disk queues and journals whose nodes did not answer. All from there on
// is marked unseen, so that its matches are still listed if the node returns after the search has passed their ids.
func (c Cursor) unanswered(round Answer) map[string]Span {
	spans := map[string]Span{}
	for name, s := range c.Spans {
		if _, answered := round.Stores[name]; !answered {
			spans[name] = Span{From: s.From, Seen: s.From}
		}
	}
	return spans
}

// maxCursor limits an unpacked cursor. It is enough for 20,000 stores.
const maxCursor = 4 << 20

// ErrCursor means that a text is not from Cursor.String.
var ErrCursor = errors.New("this does not continue a search: begin the search again")

// String returns the cursor as a text that is safe in a URL.
func (c *Cursor) String() string {
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestSpeed) // the level is valid, and writing to memory cannot fail
	_ = json.NewEncoder(w).Encode(c)
	_ = w.Close()
	return base64.RawURLEncoding.EncodeToString(packed.Bytes())
}

// ParseCursor reverses Cursor.String.
func ParseCursor(text string) (c Cursor, err error) {
	packed, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || json.NewDecoder(io.LimitReader(flate.NewReader(bytes.NewReader(packed)), maxCursor)).Decode(&c) != nil {
		return Cursor{}, ErrCursor
	}
	return c, nil
}
