// Package search finds messages on all nodes, page by page. Any node can continue a search from its cursor. It knows no queues and no network.
//
// Messages are listed by id, which rises with time. A message has the same id in every channel, in memory, on disk and on every node, so
// that order brings its copies together. Disk queues and journals (a Store) are only roughly in that order, and may be huge. So a search
// goes in rounds:
//
//   - Each node reads the next few megabytes of each store, and all that is in memory (Round).
//   - The lowest id that some store has come to is the ceiling of the round. Its result is the matches up to that id.
//   - The next round has that id as its floor. It continues in each store at the first match that was above the ceiling.
//
// A message that lies far behind its place, because it was requeued or came from a drained node, is below the floor when it is read. It
// belongs to the round that reads it first. If another channel has it in its place, it is therefore listed twice.
//
// A page may end within a round. The next page then goes over the same slice of each store again, and skips the ids that were listed.
// Two hints keep that cheap, and no result depends on them:
//
//   - A node remembers where the ids of a slice lie (index), and reads only those of the page.
//   - Now and then the nodes name the ids of their next matches (Forecast). The cursor then says where the next pages end, so
//     that the nodes together send one page, and not one each.
//
// Questions and answers travel between nodes as JSON, so their field names are part of the protocol.
//
//	search.go    the messages between nodes, and the loop that collects a page
//	round.go     what one node reads in a round
//	index.go     what it need not read again
//	cursor.go    how far a search has come
//	forecast.go  where its next pages end
//	hits.go      the matches that fit on a page
//	query.go     which messages match
//	text.go      finds a text however JSON has spelled it
package search

import (
	"context"
	"math"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Question asks a node for one round.
type Question struct {
	Query  Query  `json:"query"`
	Cursor Cursor `json:"cursor"`

	// Most is the number of hits at which the answer is full.
	Most int `json:"most"`

	// Ahead is the number of ids that the answer's Forecast may have. It is 0 if none is wanted.
	Ahead int `json:"ahead,omitempty"`
}

// Answer is a node's part of a round.
type Answer struct {
	Hits []Hit `json:"hits"`

	// Through is the id up to which Hits is complete. It is maxID if no match was left out for a later
	// page.
	Through message.ID `json:"through"`

	// Forecast is nil unless the question has asked for one.
	Forecast *Forecast `json:"forecast,omitempty"`

	// Stores says how far each store was read, by Store.Name.
	Stores map[string]Report `json:"stores"`

	// Memory counts the messages that were searched in memory.
	Memory int64 `json:"memory"`
}

// Nothing returns an empty answer, to stand in for a node that could not search. Its maxID cuts off no hits of other
// nodes.
func Nothing() Answer { return Answer{Through: maxID} }

// Report says what a round has read of one store.
type Report struct {
	// End is the position after the last message that was read.
	End uint64 `json:"end"`

	// Ceiling is the id that the read has reached, or maxID at the end of the store.
	Ceiling message.ID `json:"ceiling"`

	// Marks holds the positions at which the next round may resume. Both positions and ids rise.
	Marks []Mark `json:"marks"`

	// Fresh counts the messages that no earlier round has read.
	Fresh int64 `json:"fresh"`
}

// Mark is a position in a store at which possible matches begin. A node does not know the ceiling of
// the whole round, so it reports several. The next round resumes at the first whose ID is above the
// ceiling.
type Mark struct {
	At uint64 `json:"at"`

	// ID is the highest id of a possible match from At up to the next mark.
	ID message.ID `json:"id"`
}

const maxID = message.ID(math.MaxUint64)

// Page is a part of the result.
type Page struct {
	Hits []Hit
	Next *Cursor // nil if the search is complete

	// Searched counts the messages that this page and the earlier ones have examined.
	Searched int64
}

// Run collects one page of search results. In each round, ask makes the nodes read a further slice of their messages;
// hits are accepted up to the ceiling, the id that every disk queue and journal has reached, to keep them in id order.
// It stops when the page is full, all is searched, or the time limit has passed.
func Run(ctx context.Context, q Question, limit time.Duration, ask func(Question) []Answer) (Page, error) {
	var page Page
	most, began := q.Most, time.Now()
	for {
		q.Ahead = q.Cursor.forecastSize(most)
		answers := ask(q)
		if err := ctx.Err(); err != nil { // the answers may be incomplete
			return Page{}, err
		}
		round := join(answers, q.Most)
		ceiling := max(round.ceiling(), q.Cursor.Floor, q.Cursor.After) // never below the ids already listed
		page.Hits = mergeHits(page.Hits, upTo(round.Hits, ceiling))
		page.Searched = q.Cursor.Searched + round.fresh() + round.Memory
		isDone := len(page.Hits) >= most || bytesOf(page.Hits) >= pageBytes || time.Since(began) >= limit
		q.Most = most
		if !isDone {
			q.Most -= len(page.Hits)
		}
		switch {
		case round.Through < ceiling: // some hits up to the ceiling were left out
			q.Cursor = q.Cursor.withinRound(round)
			if q.Ahead > 0 {
				size := roomFor(round.Hits, most)
				q.Cursor.Ends = planPages(answers, round.Through, ceiling, min(q.Most, size), size)
			}
		case ceiling == maxID:
			return page, nil
		default:
			q.Cursor = q.Cursor.afterRound(round, ceiling)
			if q.Query.ID != 0 && len(page.Hits) > 0 {
				q.Cursor.Found = true // later rounds look only for dead letters of that message
			}
		}
		if isDone {
			page.Next = &q.Cursor
			return page, nil
		}
	}
}

// join merges the search answers of all nodes, and keeps the hits with the lowest ids, as many as fit on a page.
func join(answers []Answer, most int) Answer {
	all, hits := Answer{Stores: map[string]Report{}}, newHitSet(most)
	for _, a := range answers {
		hits.through = min(hits.through, a.Through)
		for _, h := range a.Hits {
			hits.add(h)
		}
		for name, r := range a.Stores {
			if known, found := all.Stores[name]; !found || known.End < r.End { // a deposed leader may report the same journal, so the furthest read wins
				all.Stores[name] = r
			}
		}
		all.Memory += a.Memory
	}
	all.Hits, all.Through = hits.result()
	return all
}

// ceiling returns the message id that the search has reached in every disk queue and journal. Later hits must wait
// their turn.
func (a *Answer) ceiling() message.ID {
	lowest := maxID
	for _, r := range a.Stores {
		lowest = min(lowest, r.Ceiling)
	}
	return lowest
}

// fresh returns how many stored messages the search has read for the first time in this answer.
func (a *Answer) fresh() (n int64) {
	for _, r := range a.Stores {
		n += r.Fresh
	}
	return n
}

// Origins returns where a message of a scope comes from if it is a dead letter, or nil.
type Origins func(*Scope, *message.Message) *api.Letter
