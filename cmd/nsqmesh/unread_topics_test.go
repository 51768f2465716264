package main

import (
	"strings"
	"testing"
)

func TestStatusNamesMessagesThatReachNoChannelAndCountsNoResults(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("results*", "replace=/id alert-depth=0")
	o.setPolicy("history", "retain=1h")
	o.setPolicy("spare", "alert-depth=0")
	o.post(0, "/pub?topic=results", `{"id":1}`)
	o.publish(0, "history", "event", 2)
	o.publish(0, "spare", "event", 4)
	o.publish(0, "ordres", "order", 20)
	o.await(0, `(?s)\n26 waiting.*topic ordres.*20 messages waiting and no channel.*correct the name`, "status")
	if said := o.run("status", "--all"); strings.Count(said, "no channel") != 1 {
		t.Errorf("got %s, want a warning about only one topic", said)
	}
	o.shows("/", "not counting 1 result")

	o.run("channel", "create", "results-read/c")
	o.run("topic", "pause", "results-read")
	o.post(0, "/pub?topic=results-read", `{"id":1}`)
	o.await(0, `\n27 waiting`, "status")

	o.setPolicy("jobs", "max-attempts=1")
	o.kill(0, "jobs", 2)
	o.await(0, "topic nsqmesh_dead.*2 dead letters", "status")
}
