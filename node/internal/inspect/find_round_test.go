package inspect

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/internal/search"
)

func TestAnAnswerOfAnEarlierReleaseSaysWhatItLacks(t *testing.T) {
	job, text := search.Query{Job: []byte("cart-17")}, search.Query{Text: []byte("Müller")}
	some := search.Answer{Hits: []search.Hit{{ID: 1}}, Memory: 1}
	for name, c := range map[string]struct {
		query                  search.Query
		answer                 roundAnswer
		hits, missing, literal int
	}{
		"job":              {job, roundAnswer{Answer: some}, 0, 1, 0},
		"text":             {text, roundAnswer{Answer: some}, 1, 0, 1},
		"id of a message":  {search.Query{ID: 1}, roundAnswer{Answer: some}, 1, 0, 0},
		"without messages": {job, roundAnswer{}, 0, 0, 0},
		"this release":     {job, roundAnswer{Answer: some, ReadsJSON: true}, 1, 0, 0},
	} {
		page := pageSearch{missing: map[string]string{}}
		page.allowForRelease(&c.query, "n2", &c.answer)
		if len(c.answer.Hits) != c.hits || len(page.missing) != c.missing || len(page.literal) != c.literal {
			t.Errorf("%s: got %d hits, missing %v and literal %v", name, len(c.answer.Hits), page.missing, page.literal)
		}
	}
}
