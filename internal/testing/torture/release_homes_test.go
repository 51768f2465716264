package main

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The releases give a topic different durabilities if no policy names one, and each declines a home that it would pass on.
func TestReleasesHandHomesToEachOther(t *testing.T) {
	nodes, dir := startMesh(t, lastRelease(t), 2), t.TempDir()
	t.Parallel()
	released, todays := nodes[0], nodes[1]
	todays.other = *current
	if err := errors.Join(todays.stop(), todays.launch()); err != nil {
		t.Fatal(err)
	}
	run := func(c invocation) { c.mustRun(t, *current, dir, todays.where()) }
	holds := func(n *node) {
		t.Helper()
		testkit.Retry(t, func() error {
			var stats api.Stats
			err := get(t.Context(), "http://"+n.where().http+"/stats?format=json&topic=jobs", &stats)
			if err == nil && (len(stats.Topics) == 0 || len(stats.Topics[0].Channels) == 0 || stats.Topics[0].Channels[0].Depth != 1) {
				return fmt.Errorf("%v lacks the job", n)
			}
			return err
		})
	}
	run(shows("mesh --check --expect=2 --wait=30s", ""))
	run(invocation{args: "policy change jobs key=/id home=node0 --yes"})
	testkit.Retry(t, func() error { return released.create("jobs", "workers") })
	testkit.Retry(t, func() error { return todays.post("/pub?topic=jobs", []byte(`{"id":1}`)) })
	holds(released)

	run(invocation{args: "policy change jobs home=node1 --yes"})
	holds(todays)
	run(shows("topic list -o json", `"durability":"fsync"`))

	run(invocation{args: "policy change jobs home=node0 --yes"})
	holds(released)

	run(invocation{args: "node drain --grace=0 node0"})
	holds(todays)
}
