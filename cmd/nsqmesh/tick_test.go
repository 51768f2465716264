package main

import "testing"

func TestNextTickIsShown(t *testing.T) {
	o := startOperator(t)
	o.run("policy", "change", "t", "schedule=CRON_TZ=Asia/Kolkata 30 2 * * *")
	o.await(0, `next tick +\S+T02:30:00\+05:30, in `, "topic", "info", "t")
	o.shows("/topics/t", `Next tick</dt><dd>in .* 21:00(:00)? UTC`)
	o.shows("/api/v1/topics/t", `"next_tick": ?"\S+T02:30:00\+05:30"`)
	o.serves(o.nodes[1].HTTP+"/metrics", `nsqmesh_topic_tick_late_seconds{topic="t"} 0\n`)
	o.says(0, "the schedule of t stays", "topic", "delete", "t")
}
