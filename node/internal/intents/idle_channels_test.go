package intents

import (
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/testmesh"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestWhichUncountedStoresDelayAnIdleDelete(t *testing.T) {
	for _, test := range []struct {
		store    api.UncountedStore
		replicas int
		want     bool
	}{
		{api.UncountedStore{Cause: api.StoreNoQuorum}, 0, false},
		{api.UncountedStore{Cause: api.StoreNoQuorum}, 3, true},
		{api.UncountedStore{Cause: api.StoreNoQuorum, Topics: []string{"t"}}, 0, true},
		{api.UncountedStore{Cause: api.StoreInElection}, 0, true},
		{api.UncountedStore{Cause: api.StoreClosed}, 0, true},
	} {
		var limits policy.Limits
		limits.Replicas = test.replicas
		if got := delaysIdleDelete(api.UncountedStores{test.store}, limits); got != test.want {
			t.Errorf("%#v with %d replicas: got %v", test.store, test.replicas, got)
		}
	}
}

func TestJournalWithoutAQuorumKeepsOnlyReplicatedQueuesFromAnIdleDelete(t *testing.T) {
	testmesh.Run(t, "topics and channels", func(t *testing.T, m *testmesh.Mesh) {
		n := addNode(m, func(o *queue.Options) {
			o.UncountedJournals = func() api.UncountedStores { return api.UncountedStores{{Cause: api.StoreNoQuorum, Journal: "j"}} }
		})
		n.Registry.Policies.Set("*", `{"idle-delete":"1h"}`)
		n.Registry.Policies.Set("replicated", `{"replicas":"3"}`)
		n.policies.Apply()
		for topic, stays := range map[string]bool{"replicated": true, "plain": false} {
			n.Topic(topic)
			if n.IdleTopics.deleteIdle(); !n.Local.has(topic, "") {
				t.Errorf("%s is deleted before its time", topic)
			}
			time.Sleep(time.Hour)
			n.IdleTopics.deleteIdle()
			keep, _ := n.IdleChannels.answer(t.Context(), api.QueueName{Topic: topic, Channel: "c"})
			if n.Local.has(topic, "") != stays || (keep > 0) != stays {
				t.Errorf("%s stays: %t, and its channels for %v", topic, n.Local.has(topic, ""), keep)
			}
		}
	})
}

func TestOnlyASidecarThatHasLeftEmptyNeedNotAgreeToAnIdleDelete(t *testing.T) {
	testmesh.Run(t, "of all standings", func(t *testing.T, m *testmesh.Mesh) {
		n := addNode(m)
		want := []string{n.Name}
		for _, sidecar := range []bool{false, true} {
			for _, status := range []gossip.Status{gossip.Alive, gossip.Dead, gossip.Left} {
				other := m.Add(registry.Node{Sidecar: sidecar})
				other.Serve()
				other.SetStatus(status)
				other.Empty = status == gossip.Left
				if !sidecar || !other.Empty {
					want = append(want, other.Name)
				}
			}
		}
		if got := n.IdleChannels.toAsk().Names(); !slices.Equal(got, want) {
			t.Errorf("it asks %v, want %v", got, want)
		}
	})
}
