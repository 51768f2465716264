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
	})
	x := newIndex(rules)
	for _, topic := range []string{"a", "b", "dead", "other"} {
		if x.For(topic) != rules.For(topic) || x.rulesOf(topic).ForChannel(topic, "c") != rules.ForChannel(topic, "c") {
			t.Errorf("%s has another policy under %v", topic, x.rulesOf(topic))
		}
	}
	if got := x.rulesOf("b"); len(got) != 3 {
		t.Errorf("b has the rules %v", got)
	}
}
