package intents

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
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
