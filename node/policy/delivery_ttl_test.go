package policy

import "testing"

func TestDeliveryTTLIsTheLongestOfAnyChannel(t *testing.T) {
	var all []Rule
	for pattern, ttl := range map[string]string{"all:*": "2s", "one:c": "2s", "lifted": "2s", "lifted:c": "5s", "cut": "5s", "cut:*": "2s"} {
		all = append(all, Rule{Pattern: pattern, Policy: Policy{MessageTTL: ttl}})
	}
	for topic, want := range map[string]string{"all": "2s", "one": "0s", "lifted": "5s", "cut": "2s", "other": "0s"} {
		if got := NewRules(all).DeliveryTTL(topic); got.String() != want {
			t.Errorf("topic %s has %v, want %s", topic, got, want)
		}
	}
}
