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
	// Period limits the publish time. The cursor keeps it, so that "the last ten minutes" do not move
	// between pages.
	Period Period `json:"period,omitzero"`

	// Floor is the id up to which earlier rounds have listed their matches: the previous round's ceiling.
	Floor message.ID `json:"floor,omitempty"`

	// After is the last id that was listed if a page has ended within a round, and otherwise 0.
	After message.ID `json:"after,omitempty"`

	// Ends holds the rising ids at which the next pages of this round are expected to end. Nodes send no
	// hits above the first. If that leaves room on the page, they are asked again.
	Ends []message.ID `json:"ends,omitempty"`

	// Spans says where the search goes on in each store, by Store.Name.
	Spans map[string]Span `json:"spans,omitempty"`

	// Searched counts the stored messages that completed rounds have read.
	Searched int64 `json:"searched,omitempty"`

	// Found is set once the message with the wanted id is listed. Only its dead letters are left to find.
	Found bool `json:"found,omitempty"`

	// Query is the index of the query that is under way. A search may have several, and takes the
	// first that matches anything.
	Query int `json:"query,omitempty"`

	// Matched is set if that query has had a hit on an earlier page.
	Matched bool `json:"matched,omitempty"`
}

// Period is a range of publish times in Unix nanoseconds, which excludes Until. 0 is no limit.
type Period struct {
	From  int64 `json:"from,omitempty"`
	Until int64 `json:"until,omitempty"`
}

func (p Period) includes(timestamp int64) bool {
	return timestamp >= p.From && (p.Until == 0 || timestamp < p.Until)
}

// Span is the part of a store that a round reads, as positions in that store.
type Span struct {
	// From is where the round begins to read.
	From uint64 `json:"from,omitempty"`

	// Seen is how far earlier rounds have read. Before it, the matches up to Cursor.Floor are listed
	// already.
	Seen uint64 `json:"seen,omitempty"`

	// To is where the round has ended, if the next page must repeat it (Cursor.After is set).
	To uint64 `json:"to,omitempty"`
}

// Reached returns the approximate publish time up to which the search has read, or the zero time at its start.
func (c *Cursor) Reached() time.Time {
	if id := max(c.Floor, c.After); id != 0 {
		return time.Unix(0, id.Time()).UTC()
	}
	return time.Time{}
}

// pageEnd returns the id above which the page needs no hits.
func (c *Cursor) pageEnd() message.ID {
	if len(c.Ends) > 0 && c.Ends[0] > c.After {
		return c.Ends[0]
	}
	return maxID
}

// withinRound returns the search cursor for a page that filled up before all hits were listed. The next page goes over the
// same slice of each disk queue and journal again, and skips the ids up to After.
func (c Cursor) withinRound(round Answer) Cursor {
	spans := c.unanswered(round)
	for name, r := range round.Stores {
		s := c.Spans[name]
		s.To = r.End
		spans[name] = s
	}
	c.After, c.Spans = round.Through, spans
	for len(c.Ends) > 0 && c.Ends[0] <= c.After {
		c.Ends = c.Ends[1:]
	}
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
	c.Floor = ceiling
	c.After, c.Ends = 0, nil
	c.Spans = spans
	c.Searched += round.fresh()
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
