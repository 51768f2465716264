package inspect

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/attempts"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestSearchesKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, search.Question{
		Query: search.Query{ID: 1, Text: []byte("x"), Job: []byte("j"), IgnoreCase: true, Scopes: []search.Scope{{
			Topic: "t", Channel: "c", States: []string{api.Waiting, api.Deferred, api.Retained}, Dead: true,
			Letters: &search.Origin{Topics: []string{"o"}, Channel: "d"}, JobFields: []string{"/id"},
		}}},
		Cursor: search.Cursor{
			Period: search.Period{From: 2, Until: 3}, Floor: 4, After: 5,
			Spans: map[string]search.Span{"s": {From: 6, Seen: 7, To: 8}}, Searched: 9, Found: true, Query: 1, Matched: true,
		},
		Most: 10,
	}, `{"query":{"scopes":[{"topic":"t","channel":"c","states":["waiting","deferred","retained"],"dead":true,
		"letters":{"topics":["o"],"channel":"d"},"job_fields":["/id"]}],"id":1,"text":"eA==","job":"ag==","ignore_case":true},
		"cursor":{"period":{"from":2,"until":3},"floor":4,"after":5,"spans":{"s":{"from":6,"seen":7,"to":8}},"searched":9,"found":true,"query":1,"matched":true},
		"most":10}`)
	wiretest.JSON(t, roundAnswer{
		Answer: search.Answer{
			Hits: []search.Hit{{
				Topic: "t", ID: 1, Timestamp: 2, Body: []byte("x"),
				Places: []api.Location{{Node: "n", Address: "a", Channel: "c", State: api.InFlight, Attempts: 3, Client: "k", LeftMs: 4}},
				Letter: &api.Letter{Topic: "o", Channel: "d", Attempts: 5, Reason: "r", Published: 6, Died: 7, OriginalID: "i"},
			}},
			Stores:  map[string]search.Report{"s": {End: 9, Ceiling: 10, Marks: []search.Mark{{At: 11, ID: 12}}, Fresh: 13}},
			Through: 8, Memory: 14,
		},
		Journals: []string{"j"}, Copies: []peers.Copy{{Journal: "j", Owner: "o", Led: true}}, Error: "e",
	}, `{"hits":[{"topic":"t","id":1,"timestamp":2,"body":"eA==",
		"places":[{"node":"n","address":"a","channel":"c","state":"in_flight","attempts":3,"client":"k","left_ms":4}],
		"letter":{"topic":"o","channel":"d","attempts":5,"reason":"r","published":6,"died":7,"original_id":"i"}}],
		"through":8,"stores":{"s":{"end":9,"ceiling":10,"marks":[{"at":11,"id":12}],"fresh":13}},"memory":14,
		"journals":["j"],"copies":[{"Journal":"j","Owner":"o","Led":true}],"error":"e"}`)
}

func TestOtherJournalsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, otherJournals{[]peers.Copy{{Journal: "j", Owner: "o", Led: true}}, []string{"j"}},
		`{"copies":[{"Journal":"j","Owner":"o","Led":true}],"led":["j"]}`)
}

func TestAttemptsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, roundQuestion{Attempts: []wantedAttempts{{"t", "c", []message.ID{1}}}},
		`{"query":{"scopes":null},"cursor":{},"most":0,"attempts":[{"topic":"t","channel":"c","ids":[1]}]}`)
	report := attempts.Report{
		Ending: attempts.Ending{Outcome: api.AttemptTimedOut, Role: attempts.Adopted, Worker: "w", IsStandIn: true, IsOverHTTP: true, NodeID: "n", Error: "e"},
		ID:     1, Published: 2, Attempt: 3, Age: 4, Took: 5, IsInFlight: true,
	}
	wiretest.JSON(t, attemptsAnswer{
		Channels: []channelReports{{"t", "c", []attempts.Report{report}}}, Reach: attempts.Reach{Failures: 6, FirstSuccesses: 7}, IsCut: true,
	}, `{"channels":[{"topic":"t","channel":"c","reports":[{"outcome":"timed_out","role":2,"worker":"w","stand_in":true,"http":true,"node_id":"n",
		"error":"e","id":1,"published":2,"attempt":3,"age":4,"took":5,"in_flight":true}]}],"reach":{"failures":6,"first_successes":7},"cut":true}`)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestHintsOfASearchKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, search.Question{Query: search.Query{IDs: []message.ID{1}, NoBodies: true}, Cursor: search.Cursor{Ends: []message.ID{2}}, Ahead: 3},
		`{"query":{"scopes":null,"ids":[1],"no_bodies":true},"cursor":{"ends":[2]},"most":0,"ahead":3}`)
	wiretest.JSON(t, search.Answer{Forecast: &search.Forecast{IDs: []message.ID{1}, Through: 2}},
		`{"hits":null,"through":0,"forecast":{"ids":[1],"through":2},"stores":null,"memory":0}`)
}
