package node

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestNoAutoCreateWaitsForNewTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		if _, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Replace, Pattern: "*", Set: policy.Policy{"auto-create": "false"}}); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(newTopicWait-time.Millisecond, func() { n.registry.Intend(registry.Intent{Kind: registry.Create, Topic: "new"}) })
		if _, err := n.Topic("new"); err != nil {
			t.Errorf("topic created during the wait: %v", err)
		}
		begin := time.Now()
		if _, err := n.Topic("unknown"); !errors.Is(err, queue.ErrNoAutoCreate) || time.Since(begin) != newTopicWait {
			t.Errorf("unknown topic: got %v after %v, want ErrNoAutoCreate after %v", err, time.Since(begin), newTopicWait)
		}
	})
}
