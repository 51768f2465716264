package node

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/wiretest"
)

func TestPurposesAndAbilitiesKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[string]string{
		"publish": publishPurpose, "hand-over": transferPurpose, "history": historyPurpose, "empty": emptyCall.Name, "search": searchPurpose,
		"origins": tellOriginsPurpose, "origins-of": askOriginsPurpose, "policy-losses": lossCall.Name, "local-journal": peers.HasLocalJournal,
		"registry-hash": hashCall.Name,
	})
	n := newNode(t, 1)
	for word := range strings.FieldsSeq(`batch-2 policy-losses observers backup search origins tell
		channel-patterns retry-delay max-rate max-in-flight filter key key-in-flight dedupe dedupe-window home`) {
		if !n.peers.Can(n.registry.ID(), word) {
			t.Errorf("%s is not announced", word)
		}
	}
}

func TestBatchesKeepTheirFormat(t *testing.T) {
	messages := []message.Message{{ID: 1, Timestamp: 2, Attempts: 3, Body: "x"}}
	for head, b := range map[string]transferBatch{
		"01":       {},
		"02 01 01": {safety: policy.Safety(policy.OnDisk), history: true},
		"02 02 00": {safety: policy.Safety(policy.Synced)},
		"02 03 00": {safety: policy.Limits{Replicas: 3}.Safety()},
	} {
		b.topic, b.channel, b.messages = "t", "c", messages
		wiretest.Codec(t, b, transferBatch.encode, decodeBatch, head+"01't' 01'c' 01 0000000000000001 0000000000000002 0003 00 01'x'")
	}
	var frame bytes.Buffer
	must(t, writeFrame(&frame, []byte("batch")))
	wiretest.Bytes(t, frame.Bytes(), "00000005 'batch'")
}

// A refusal travels as the text of its error.
func TestRefusalsKeepTheirFormat(t *testing.T) {
	for stored, want := range map[string]error{
		"full: detail":                                    queue.ErrFull,
		"deferred too long: detail":                       queue.ErrTooLate,
		"too large for a durable topic: detail":           queue.ErrTooLarge,
		"no quorum for the journal of this topic: detail": queue.ErrNoQuorum,
		"the topic's home is not here":                    queue.ErrAway,
	} {
		if !errors.Is(recognize(errors.New(stored)), want) {
			t.Errorf("%q is not recognized as %q", stored, want)
		}
	}
}

func TestOriginsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, []message.ID{1, 1 << 63}, `[1,9223372036854775808]`)
	letters := []queue.Letter{{ID: 1, Topic: "t", Channel: "c", Attempts: 3, Published: 4, Died: 5, After: queue.TimedOut, Original: 6}}
	stored := wiretest.Bytes(t, queue.FormatLetters(letters), "'0000000000000001 t c 3 4 5 2 0000000000000006' 0a")
	if got := queue.ParseLetters(stored); !slices.Equal(got, letters) {
		t.Errorf("read %+v, want %+v", got, letters)
	}
}

func TestQuestionsKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, emptying{Topic: "t", Channel: "c"}, `{"Topic":"t","Channel":"c"}`)
	wiretest.JSON(t, lossQuestion{Pattern: "t*", Policy: policy.Policy{"max-depth": "1"}}, `{"pattern":"t*","policy":{"max-depth":"1"}}`)
	wiretest.JSON(t, []topicLoss{{Topic: "t", Setting: "s", Messages: 1, Effect: "e"}}, `[{"topic":"t","setting":"s","messages":1,"effect":"e"}]`)
}

func TestSearchesKeepTheirFormat(t *testing.T) {
	wiretest.JSON(t, search.Question{
		Query: search.Query{ID: 1, Text: []byte("x"), IgnoreCase: true, Scopes: []search.Scope{{
			Topic: "t", Channel: "c", States: []string{api.Waiting, api.Deferred, api.Retained}, Dead: true,
			Letters: &search.Origin{Topics: []string{"o"}, Channel: "d"},
		}}},
		Cursor: search.Cursor{
			Period: search.Period{From: 2, Until: 3}, Floor: 4, After: 5,
			Spans: map[string]search.Span{"s": {From: 6, Seen: 7, To: 8}}, Searched: 9, Found: true,
		},
		Most: 10,
	}, `{"query":{"scopes":[{"topic":"t","channel":"c","states":["waiting","deferred","retained"],"dead":true,
		"letters":{"topics":["o"],"channel":"d"}}],"id":1,"text":"eA==","ignore_case":true},
		"cursor":{"period":{"from":2,"until":3},"floor":4,"after":5,"spans":{"s":{"from":6,"seen":7,"to":8}},"searched":9,"found":true},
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
		Journals: []string{"j"}, Copies: []Copy{{Journal: "j", Owner: "o", Led: true}}, Error: "e",
	}, `{"hits":[{"topic":"t","id":1,"timestamp":2,"body":"eA==",
		"places":[{"node":"n","address":"a","channel":"c","state":"in_flight","attempts":3,"client":"k","left_ms":4}],
		"letter":{"topic":"o","channel":"d","attempts":5,"reason":"r","published":6,"died":7,"original_id":"i"}}],
		"through":8,"stores":{"s":{"end":9,"ceiling":10,"marks":[{"at":11,"id":12}],"fresh":13}},"memory":14,
		"journals":["j"],"copies":[{"Journal":"j","Owner":"o","Led":true}],"error":"e"}`)
}
