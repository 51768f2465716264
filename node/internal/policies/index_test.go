package policies

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestIndexAgreesWithAllRules(t *testing.T) {
	rules := policy.Rules{{Pattern: "a", Policy: policy.Policy{"max-depth": "1", "retain": "1h"}, Source: policy.File}}.WithAll(map[string]policy.Policy{
		"*":   {"message-ttl": "1h", "max-depth": "9"},
		"*:c": {"message-ttl": "2h"},
		"a":   {"max-depth": "2", "message-ttl": "3h", "replicas": "3", "dead-letter-topic": "dead"},
		"b:c": {"max-rate": "1/s"},
		"o*":  {"key": "/k", "dead-letter-topic": "old"},
		"*r":  {"max-depth": "7"},
	})
	x := newIndex(rules)
	for _, topic := range []string{"a", "b", "dead", "old", "other", "one", "order", "far", "z"} {
		for _, channel := range []string{"c", "", "d"} {
			want := rules.ForChannel(topic, channel)
			if x.ForChannel(topic, channel) != want || x.rulesOf(topic).ForChannel(topic, channel) != want {
				t.Errorf("%s/%s has another policy under %v", topic, channel, x.rulesOf(topic))
			}
		}
	}
	if allocations := testing.AllocsPerRun(10, func() { x.For("outer"); x.ForChannel("outer", "c") }); allocations > 0 {
		t.Errorf("a policy that other topics have too was parsed again, with %v allocations", allocations)
	}
	if got := x.rulesOf("b"); len(got) != 3 {
		t.Errorf("b has the rules %v", got)
	}
}
