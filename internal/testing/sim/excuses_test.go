package sim

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// lossesByExcuse has a script for each row of the model's table, in which a message really goes missing.
var lossesByExcuse = map[string]string{
	"the publish got no OK":                       "mesh; create; stop; publish",
	"the channel is ephemeral":                    "mesh; create; consume channel=peek#ephemeral answer=ignore; publish; close",
	"an ephemeral channel took it from the topic": "mesh durability=memory; publish; consume channel=peek#ephemeral answer=ignore; wait for=1s; close",
	"its topic was a broadcast":                   "mesh; consume channel=peek#ephemeral answer=ignore; publish; close",
	"it was too close to a missed delete":         "mesh nodes=2; create; clock node=2 ahead=30s; wait; cut; delete node=2; publish; heal",
	"its node lacked the channel":                 "mesh nodes=2; create channel=audit; create scope=local; publish node=2",
	"a restart made the mesh forget a subscription": "mesh nodes=3 durability=memory; create channel=audit; probe; stop node=1; consume node=3; wait for=6s; " +
		"close; stop node=3; stop node=2; start node=2; start node=1; wait for=7s; publish node=1",

	"it was in memory at a crash":      "mesh durability=memory; create; wait; publish; stop how=kill",
	"it was not synced at a power cut": "mesh; policy durability=disk; create; wait; publish count=20 size=2000; stop how=power-cut",
	"its only disk was lost":           "mesh nodes=3; create; wait; publish; lose how=wipe for=1s",

	"memory exceeded a quarter of the disk at a stop": "mesh durability=memory disk-size=1000000 mem-queue-size=30; create; pile-up bytes=2000000; stop",
	"memory grew after the refusals began": "mesh durability=memory disk-size=2000000 mem-queue-size=3; create; create topic=refunds; pile-up; " +
		"publish topic=refunds count=3 size=100000; stop",
	"others took the room for a stop": "mesh durability=memory disk-size=1000000 mem-queue-size=3; create; wait; pile-up bytes=200000; crowd-out; stop",

	"its queue was deleted":             "mesh; create; publish; delete",
	"its queue was deleted on its node": "mesh nodes=2; create; publish; delete scope=local",
	"its channel was deleted node by node": "mesh nodes=2; create; create channel=audit; wait; delete channel=billing scope=local; " +
		"publish; delete node=2 channel=billing scope=local",
	"its channel was emptied":                            "mesh; create; publish; empty channel=billing",
	"its topic was emptied":                              "mesh; publish; empty",
	"waiting messages were dropped":                      "mesh; create; publish; drop channel=billing",
	"it was dropped by its id":                           "mesh; create; publish count=2; drop-by-id channel=billing",
	"a replay skipped it":                                "mesh; policy retain=1h; create; publish; replay from=end",
	"it was removed from the topic that it had moved to": "mesh; create; publish; move channel=billing; delete topic=dead",

	"message-ttl dropped it":                 "mesh; policy message-ttl=5s; create; publish; wait for=10s",
	"max-attempts or a rejection dropped it": "mesh; policy max-attempts=1 dead-letter-topic=off; create; publish; consume answer=requeue; wait for=1s",
	"a filter dropped it":                    "mesh keys=2; create; channel-policy filter=/key=k0; publish count=20",
	"drop-oldest dropped it":                 "mesh; policy max-depth=1 when-full=drop-oldest; create; publish count=3",
	"dedupe left it out":                     "mesh keys=2; policy dedupe=/id; create; wait for=6s; publish; repeat",
	"it was replaced or cancelled":           "mesh keys=2 jobs=1; policy replace=/job; create; wait for=6s; publish count=5",
	"unique left it out":                     "mesh keys=2 jobs=1; policy unique=/job; create; wait for=6s; publish count=5",
}

// An excuse that no loss needs can only hide faults.
func TestEachExcuseIsNeeded(t *testing.T) {
	long(t)
	for _, why := range model.Excuses() {
		t.Run(why, func(t *testing.T) {
			script, err := Parse(strings.ReplaceAll(lossesByExcuse[why], ";", "\n"))
			if err != nil {
				t.Fatalf("lossesByExcuse needs a script for it: %v", err)
			}
			before := judged.Missing[why]
			if holds(t, script); judged.Missing[why] == before {
				t.Errorf("no message is missing for this reason; remove the excuse if that loss is mended\n%v", script)
			}
		})
	}
}
