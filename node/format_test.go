package node

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/internal/inspect"
	"github.com/nsqmesh/nsqmesh/node/internal/intents"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestPurposesAndNotesKeepTheirFormat(t *testing.T) {
	wiretest.Constants(t, map[string]string{
		"publish-once": string(transfer.Deduped), "policy-trial": policies.TrialCall.Name,
		"publish": string(transfer.Forwarded), "hand-over": string(transfer.Moved), "history": inspect.HistoryPurpose,
		"empty": intents.EmptyCall.Name, "search": inspect.SearchPurpose, "census": inspect.CensusCall.Name,
		"drop-jobs": inspect.DropCall.Name,
		"origins":   transfer.TellOriginsPurpose, "origins-of": transfer.AskOriginsPurpose,
		"policy-losses": policies.LossCall.Name,
		"registry-hash": hashCall.Name, "journal/server": journalPurpose("node/server"),
	})
	n := newNode(t, 1)
	for has, stored := range map[bool]string{true: " local-journal", false: ""} {
		n.peers.Announce(has)
		if got := n.registry.NoteOf(n.registry.ID(), registry.AbilityNote); got != stored {
			t.Errorf("with a local journal %t the note is %q, want %q", has, got, stored)
		}
	}
	n.registry.SetNote(registry.AbilityNote, []byte("journal-2 restoring local-journal"))
	if !n.peers.HasLocalJournal(n.registry.ID()) {
		t.Error("the note of 0.5.0 is not understood")
	}
}

func TestQuestionsKeepTheirFormat(t *testing.T) {
	d := queue.Delivery{ID: 1, Published: 2, Attempt: 3}
	wiretest.Codec(t, 258, encodeHash, decodeHash, "0000000000000102")
	wiretest.JSON(t, claimQuestion{"t", "c", []queue.Delivery{d}}, `{"topic":"t","channel":"c","deliveries":[{"id":1,"published":2,"attempt":3}]}`)
	wiretest.JSON(t, queue.Claim{Delivery: d, Outcome: queue.Requeued, Left: 4, Delay: 5, Ago: 6},
		`{"id":1,"published":2,"attempt":3,"outcome":1,"left":4,"delay":5,"ago":6}`)
	wiretest.JSON(t, queue.Claim{Outcome: queue.Requeued, Verdict: queue.Postponed},
		`{"id":0,"published":0,"attempt":0,"outcome":1,"verdict":9}`)
	wiretest.JSON(t, queue.Failure{ID: 1, Worker: "w", Error: "e"}, `{"id":1,"worker":"w","error":"e"}`)
}
