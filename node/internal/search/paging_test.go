package search

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// pager pages through queues on several nodes, and counts what they send.
type pager struct {
	queues    []*testQueue
	query     Query
	roundSize int
	cursor    Cursor

	// unhinted is the number of nodes that use neither indexes nor forecasts.
	unhinted int

	sentHits, sentBytes int
}

func (p *pager) ask(q Question) (all []Answer) {
	for i, queue := range p.queues {
		q := q.ShareForecast(len(p.queues))
		if i < p.unhinted {
			q.Ahead, q.Cursor.Ends = 0, nil
			queue.reader.indexes.clear()
		}
		a, _ := queue.reader.roundOf(p.roundSize, &q, queue.holdings(&Scope{Topic: "t"}), noOrigins)
		all, p.sentHits, p.sentBytes = append(all, a), p.sentHits+len(a.Hits), p.sentBytes+bytesOf(a.Hits)
	}
	return all
}

// list returns the ids on all pages. nextSize is called before each.
func (p *pager) list(t *testing.T, nextSize func() int) (ids []message.ID) {
	t.Helper()
	for range 10_000 {
		most := nextSize()
		page, _ := Run(t.Context(), Question{Query: p.query, Cursor: p.cursor, Most: most}, time.Hour, p.ask)
		for _, h := range page.Hits {
			ids = append(ids, h.ID)
		}
		if n := len(page.Hits); n > most || (n < most && page.Next != nil && bytesOf(page.Hits) < pageBytes) {
			t.Fatalf("a page for %d hits has %d", most, n)
		}
		if page.Next == nil {
			return ids
		}
		p.cursor = *page.Next
	}
	t.Fatal("the search does not end")
	return nil
}

// spread deals n messages of a size to the disks of some nodes, in batches. Every third begins with a needle.
func spread(n, size, nodes, batch int) (queues []*testQueue) {
	for i := range nodes {
		queues = append(queues, &testQueue{channel: strconv.Itoa(i)})
	}
	hay := strings.Repeat("x", size)
	bodies := []string{"needle" + hay, hay, hay}
	for i := range n {
		q := queues[i/batch%nodes]
		q.stored = append(q.stored, message.Message{ID: message.ID(i + 1), Body: bodies[i%3]})
	}
	return queues
}

// randomPager returns a search of queues that are in order, rotated by requeues, or shuffled to some degree.
func randomPager(r *rand.Rand) *pager {
	p := &pager{queues: spread(r.IntN(1000), 2000, 1+r.IntN(4), 1+r.IntN(200)), roundSize: 100_000 << r.IntN(6)}
	for _, q := range p.queues {
		all := q.stored
		if n := r.IntN(len(all) + 1); r.IntN(3) == 0 {
			all = slices.Concat(all[n:], all[:n])
		}
		for part := range slices.Chunk(all, 1<<r.IntN(10)) {
			r.Shuffle(len(part), func(i, j int) { part[i], part[j] = part[j], part[i] })
		}
		n := r.IntN(len(all)/4 + 1)
		q.memory, q.stored = all[:n], all[n:]
	}
	p.query.NoBodies = true
	return p
}

func TestInterleavedSearchesOfAJournalShareNoIndexBetweenChannels(t *testing.T) {
	// Like a real one, this journal yields only the messages that the channel has yet to finish.
	const size = 60
	needs := map[string]func(message.ID) bool{
		"behind": func(message.ID) bool { return true },
		"ahead":  func(id message.ID) bool { return id > size/2 },
	}
	var reader Reader
	ask := func(q Question) []Answer {
		scope := &q.Query.Scopes[0]
		journal := Store{
			Name: "journal",
			Browse: func(at uint64, yield func(uint64, *message.Message) bool) (uint64, error) {
				for ; at < size; at++ {
					if m := (&message.Message{ID: message.ID(at + 1)}); needs[scope.Channel](m.ID) && !yield(at, m) {
						break
					}
				}
				return at, nil
			},
			Places: func(_ uint64, m *message.Message) []api.Location { return []api.Location{Stored(scope.Channel, m)} },
		}
		a, _ := reader.roundOf(testRound, &q, []Holdings{{Scope: scope, Stores: []Store{journal}}}, noOrigins)
		return []Answer{a}
	}

	listed, cursors := map[string]int{}, map[string]*Cursor{"behind": {}, "ahead": {}}
	for range size {
		for _, channel := range []string{"behind", "ahead"} {
			if cursors[channel] == nil {
				continue
			}
			query := Query{Scopes: []Scope{{Topic: "t", Channel: channel}}}
			page, err := Run(t.Context(), Question{Query: query, Cursor: *cursors[channel], Most: 5}, time.Hour, ask)
			if err != nil {
				t.Fatal(err)
			}
			listed[channel] += len(page.Hits)
			cursors[channel] = page.Next
		}
	}
	if listed["behind"] != size || listed["ahead"] != size/2 {
		t.Errorf("the pages list %v, want %d and %d", listed, size, size/2)
	}
}

func TestPagesListEachMatchOnceWhateverBecomesOfTheHints(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		p, text := randomPager(r), []string{"", "needle"}[seed%2]
		p.query.Text = []byte(text)
		size, last := 1+r.IntN(100), message.ID(1000)
		listed := map[message.ID]int{}
		for _, id := range p.list(t, func() int {
			switch q := p.queues[r.IntN(len(p.queues))]; r.IntN(16) {
			case 0:
				size = 1 + r.IntN(100)
			case 1:
				q.reader.indexes.clear()
			case 2:
				p.cursor.Ends = nil
			case 3:
				p.unhinted = r.IntN(2)
			case 4:
				q.consumed = min(q.consumed+r.IntN(80), len(q.stored))
			case 5:
				last++
				q.stored = append(q.stored, message.Message{ID: last, Body: "needle"})
			}
			return size
		}) {
			listed[id]++
		}
		for _, q := range p.queues {
			for i, m := range slices.Concat(q.stored, q.memory) {
				want := 0
				if strings.HasPrefix(m.Body, text) {
					want = 1
				}
				if got, hasLeft := listed[m.ID], i < q.consumed; got > want || (got < want && !hasLeft) {
					t.Fatalf("seed %d: message %d is listed %d times, want %d", seed, m.ID, got, want)
				}
			}
		}
	}
}

func TestHintsDoNotChangeTheOrderOfAList(t *testing.T) {
	for seed := range uint64(100) {
		with, without := randomPager(rand.New(rand.NewPCG(seed, 2))), randomPager(rand.New(rand.NewPCG(seed, 2)))
		without.unhinted = len(without.queues)
		size := func() int { return 10 + int(seed) }
		if !slices.Equal(with.list(t, size), without.list(t, size)) {
			t.Errorf("seed %d: the lists differ", seed)
		}
	}
}

func TestPagingReadsAndSendsLittleMoreThanItLists(t *testing.T) {
	for name, c := range map[string]struct {
		n, size, nodes, batch int
		isRotated             bool
	}{
		"one node":         {20_000, 200, 1, 1, false},
		"five nodes":       {20_000, 200, 5, 1, false},
		"nodes take turns": {20_000, 200, 5, 700, false},
		"half is requeued": {20_000, 200, 2, 1, true},
		"large bodies":     {3000, 20_000, 4, 1, false},
	} {
		p := pager{queues: spread(c.n, c.size, c.nodes, c.batch), roundSize: roundBytes}
		for _, q := range p.queues {
			if half := len(q.stored) / 2; c.isRotated {
				q.stored = slices.Concat(q.stored[half:], q.stored[:half])
			}
		}
		listed, read := len(p.list(t, func() int { return 400 })), 0
		for _, q := range p.queues {
			read += q.read
		}
		if listed != c.n || read > 4*c.n || p.sentHits > c.n*4/3 {
			t.Errorf("%s: listed %d of %d messages, read %d and sent %d", name, listed, c.n, read, p.sentHits)
		}
	}
}

func TestAFullLastPagePromisesNoOther(t *testing.T) {
	p, pages := pager{queues: spread(300, 10, 2, 1), roundSize: roundBytes}, 0
	p.list(t, func() int { pages++; return 100 })
	if pages != 3 {
		t.Errorf("got %d pages, want 3", pages)
	}
}

func TestNodesSendOnlyTheWantedIDsAndNoBodies(t *testing.T) {
	p := pager{queues: spread(300, 10, 2, 1), roundSize: testRound, query: Query{IDs: []message.ID{299, 7, 500}, NoBodies: true}}
	if got := p.list(t, func() int { return 10 }); !slices.Equal(got, []message.ID{7, 299}) || p.sentBytes > 0 {
		t.Errorf("got %v, for which nodes have sent %d bytes of bodies", got, p.sentBytes)
	}
}

func TestAMessageThatJoinsAStoreByIDBetweenPagesIsListed(t *testing.T) {
	ids := []message.ID{10, 20, 30, 40, 50, 60}
	store := Store{
		ByID:   true,
		Places: func(uint64, *message.Message) []api.Location { return []api.Location{{}} },
		Browse: func(from uint64, yield func(uint64, *message.Message) bool) (uint64, error) {
			for _, id := range ids {
				if at := uint64(id); at >= from && !yield(at, &message.Message{ID: id}) {
					return at, nil
				}
			}
			return 61, nil
		},
	}
	var reader Reader
	ask := func(q Question) []Answer {
		a, _ := reader.Round(&q, []Holdings{{Scope: &Scope{}, Stores: []Store{store}}}, noOrigins)
		return []Answer{a}
	}
	first, _ := Run(t.Context(), Question{Most: 2}, time.Hour, ask)
	ids = slices.Insert(ids, 2, 25)
	if second, _ := Run(t.Context(), Question{Cursor: *first.Next, Most: 2}, time.Hour, ask); second.Hits[0].ID != 25 {
		t.Errorf("the second page has %v", second.Hits)
	}
}

func TestANewSearchDistrustsTheIndexOfAnEarlierOne(t *testing.T) {
	queues, size := spread(900, 2000, 1, 1), func() int { return 20 }
	(&pager{queues: queues, roundSize: roundBytes}).list(t, size)
	slices.Reverse(queues[0].stored) // a new queue with that name
	if got := (&pager{queues: queues, roundSize: roundBytes, query: Query{Text: []byte("needle")}}).list(t, size); len(got) != 300 {
		t.Errorf("got %d messages, want 300", len(got))
	}
}

func TestIndexesAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c indexCache
		for size, want := range map[int]int{1: maxIndexes, maxIndexed / 2: 2, maxIndexed + 1: 0} {
			entries := make([]entry, size)
			for range 2 * maxIndexes {
				c.put(&index{entries: entries})
			}
			kept := 0
			for c.take(slice{}) != nil {
				kept++
			}
			if kept != want {
				t.Errorf("%d indexes of %d entries are kept, want %d", kept, size, want)
			}
		}
		c.put(&index{})
		time.Sleep(indexLife + time.Second)
		if c.take(slice{}) != nil {
			t.Error("an unused index is kept")
		}
	})
}
