package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/testkit"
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
