package sim

import (
	"testing"
)

// busyPipelines leaves one connection to each of two nodes in the middle of its publishes, which take several writes. They go to six topics in
// turn, some of which have their homes on other nodes.
const busyPipelines = `mesh nodes=4 keys=2 retries=2 delay=2ms sync=5ms
policy topic=a replicas=3 key=/key home=node1
policy topic=b replicas=3 key=/key dedupe=/id home=node1
policy topic=c replicas=3 key=/key home=node2
policy topic=d durability=fsync key=/key home=node3
policy topic=e replicas=3
policy topic=f replicas=3 key=/key home=node1
create topic=a
create topic=b
create topic=c
create topic=d
create topic=e
create topic=f
wait for=6s
consume id=1 node=3 topic=a ready=3 work=10ms
consume id=2 node=4 topic=b ready=3 work=10ms
traffic node=1 topic=a,b,c,d,e,f count=120 size=600 by=tcp-burst
traffic node=2 topic=f,e,d,c,b,a count=120 size=600 by=tcp-burst
wait for=50ms
`

func TestPipelineToManyTopicsKeepsMessagesAndOrder(t *testing.T) {
	long(t)
	for name, fault := range map[string]string{
		"takeover after a power cut": "stop node=1 how=power-cut",
		"takeover after a split":     "cut node=1",
		"failed sync of the leader":  "disk node=1 fault=syncs",
		"drain":                      "drain node=1 wait=0s then=leave",
	} {
		t.Run(name, func(t *testing.T) {
			script, err := Parse(busyPipelines + fault + "\nwait for=10s")
			must(err)
			holds(t, script)
		})
	}
}
