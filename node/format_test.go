package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/internal/inspect"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/wiretest"
)

func TestPurposesAndAbilitiesKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[string]string{
		"publish-once": string(transfer.Deduped), "policy-trial": trialCall.Name,
		"publish": string(transfer.Forwarded), "hand-over": string(transfer.Moved), "history": inspect.HistoryPurpose,
		"empty": emptyCall.Name, "search": inspect.SearchPurpose,
		"origins": transfer.TellOriginsPurpose, "origins-of": transfer.AskOriginsPurpose,
		"policy-losses": lossCall.Name,
		"registry-hash": hashCall.Name, "journal/server": journalPurpose("node/server"),
	})
	n := newNode(t, 1)
	for word := range strings.FieldsSeq(`batch-2 policy-losses observers backup search origins tell fates
		channel-patterns retry-delay max-rate max-in-flight filter key key-in-flight dedupe dedupe-window home
		repeats field-trial several-fields require-fields dedupe-max-ids journal-2 replicated
		events users claims handover clocks policy-sets refounds`) {
		if !slices.Contains(strings.Fields(n.registry.NoteOf(n.registry.ID(), registry.AbilityNote)), word) {
			t.Errorf("%s is not announced", word)
		}
	}
}

func TestQuestionsKeepTheirFormat(t *testing.T) {
	d := queue.Delivery{ID: 1, Published: 2, Attempt: 3}
	wiretest.JSON(t, claimQuestion{"t", "c", []queue.Delivery{d}}, `{"topic":"t","channel":"c","deliveries":[{"id":1,"published":2,"attempt":3}]}`)
	wiretest.JSON(t, queue.Claim{Delivery: d, Outcome: queue.Requeued, Left: 4, Delay: 5, Ago: 6},
		`{"id":1,"published":2,"attempt":3,"outcome":1,"left":4,"delay":5,"ago":6}`)
	wiretest.JSON(t, journal.Cut{Name: "t", Created: 1, Limit: 2, Before: 3}, `{"name":"t","created":1,"limit":2,"before":3}`)
	wiretest.JSON(t, emptying{Topic: "t", Channel: "c"}, `{"Topic":"t","Channel":"c"}`)
	wiretest.JSON(t, lossQuestion{Pattern: "t*", Policy: policy.Policy{"max-depth": "1"}}, `{"pattern":"t*","policy":{"max-depth":"1"}}`)
	wiretest.JSON(t, lossQuestion{Several: map[string]policy.Policy{"t": nil}}, `{"pattern":"","policy":null,"several":{"t":null}}`)
	wiretest.JSON(t, lossQuestion{Coverage: true}, `{"pattern":"","policy":null,"coverage":true}`)
	wiretest.JSON(t, topicLoss{Copies: []Copy{{Journal: "j"}}, Counted: []string{"j"}},
		`{"topic":"","setting":"","messages":0,"effect":"","copies":[{"Journal":"j","Owner":"","Led":false}],"counted":["j"]}`)
	wiretest.JSON(t, []topicLoss{{Topic: "t", Setting: "s", Messages: 1, Effect: "e"}}, `[{"topic":"t","setting":"s","messages":1,"effect":"e"}]`)
}
