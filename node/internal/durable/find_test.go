package durable

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestOnlyAConfirmedLeaderFindsJobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		firstByte, err := field.Parse("bytes:0-1")
		if err != nil {
			t.Fatal(err)
		}
		b := durableBroker(t, t.TempDir(), policy.Limits{Replicas: 3, Replace: firstByte})
		topic, _ := durableChannel(t, b, "orders", "billing")
		a := (&fakeGroup{}).follow(t, b)
		a.lead(t, b, true)
		defer a.replica.Close()
		putBodies(t, topic, "a1")
		if m, err := Of(topic).FindJob("a"); m == nil || err != nil {
			t.Fatalf("the leader finds %v (%v), want the message", m, err)
		}
		a.doubts.Store(true)
		for _, id := range []string{"a", "unknown"} {
			if m, err := Of(topic).FindJob(id); m != nil || !errors.Is(err, queue.ErrNoQuorum) {
				t.Errorf("in doubt it finds %v for %s (%v), want ErrNoQuorum", m, id, err)
			}
		}
		a.doubts.Store(false)
		b.js.PublishTo(nil) // as before a leadership transfer, which does not wait for the lease to end
		if m, err := Of(topic).FindJob("a"); !errors.Is(err, queue.ErrAway) {
			t.Errorf("during a transfer it finds %v (%v), want ErrAway", m, err)
		}
	})
}
