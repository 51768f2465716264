package node

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Its journal is on other nodes, and no answer about it can come.
func TestReplayWithoutRetentionFailsAtOnce(t *testing.T) {
	n := newNode(t, 1)
	n.o.Copies = func(string) []Copy { return []Copy{{Journal: "j", Owner: "1", Led: true}} }
	if _, err := n.Channel("t", "c"); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "the topic is known", func() bool { return n.knows("t") })
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if all, err := n.Replay(ctx, Replay{Topic: "t", Channel: "c", From: "1h", Preview: true}); !errors.Is(err, ErrNotRetained) {
		t.Errorf("got %v, %v, want ErrNotRetained", all, err)
	}
}

func TestSearchAndPreviewNeedOneLeaderThroughout(t *testing.T) {
	for name, test := range map[string]struct {
		hasLed, hasRival, isComplete bool
	}{"one leader": {true, false, true}, "a late leader": {false, false, false}, "two leaders": {true, true, false}} {
		synctest.Test(t, func(t *testing.T) {
			const id = "00000000000000aa"
			leader, other := pairWithChannels(t, policy.Policy{"replicas": "3"}, "c")
			leader.reach(other)
			for _, n := range []*testNode{leader, other} {
				n.o.Copies = func(string) []Copy { return []Copy{{Journal: id, Owner: "owner", Led: true}} }
				n.o.HasLedSince = func(string, time.Time) bool { return test.hasLed }
				if n == other && !test.hasRival {
					continue
				}
				j, err := journal.Open(journal.Options{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
				noError(t, err)
				t.Cleanup(func() { noError(t, j.Close()) })
				noError(t, n.o.Queues.Journals.AddJournal(id, j, 3, false))
				n.o.Queues.Journals.PublishTo(map[int]string{3: id})
				n.put(t, "t", "x")
			}
			found, err := leader.Find(t.Context(), Search{Topics: []string{"t"}, Most: 10, Timeout: time.Second})
			if err != nil || (len(found.Missing) == 0) != test.isComplete {
				t.Errorf("with %s, the search has found %+v, %v", name, found, err)
			}
			report, err := leader.PreviewPolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"message-ttl": "1s"}})
			if err != nil || (len(report.Uncounted) == 0) != test.isComplete {
				t.Errorf("with %s, the preview is %+v, %v", name, report, err)
			}
		})
	}
}
