package policy

import (
	"slices"
	"testing"
)

// notForQueues says why a queue needs no policy if one of these settings is its only one.
var notForQueues = map[string]string{
	whenFull:           "it needs max-depth",
	"new-channel-from": "it needs retain or retain-bytes",
	keyInFlight:        "it needs key",
	keyWeight:          "it needs key",
	KeyRate:            "it needs key",
	dedupeWindow:       "it needs dedupe",
	dedupeMaxIDs:       "it needs dedupe",
	RequireFields:      "it needs key, dedupe or replace",
	IdleDelete:         "the node applies it",
	ChannelIdleDelete:  "the node applies it",
	"relay":            "the node applies it",
	"auto-create":      "the node applies it",
	MaxTopics:          "the node applies it",
	AlertDepth:         "only alerts use it",
	AlertBehind:        "only alerts use it",
}

// A queue gets no policy unless Limits.Queues is true, so a setting that is missing there would
// silently do nothing when it is set alone.
func TestEachSettingAloneReachesTheQueues(t *testing.T) {
	samples := []string{"3", "1h", "1GB", "5/s", "/id", "/type=paid", "urgent:10", "@every 10s", "auto"}
	for _, s := range settings {
		values := slices.DeleteFunc(slices.Concat(samples, s.Choices()), func(value string) bool {
			return checkSetting("orders", s.Name, value) != nil
		})
		reaches := slices.ContainsFunc(values, func(value string) bool {
			return Rules{{Pattern: "orders", Policy: Policy{s.Name: value}}}.For("orders").WithoutDefault().Queues()
		})
		switch reason, excused := notForQueues[s.Name]; {
		case len(values) == 0:
			t.Errorf("%s accepts none of the samples: add one", s.Name)
		case !reaches && !excused:
			t.Errorf("%s alone gives a queue no policy: add it to Limits.Queues, or to notForQueues", s.Name)
		case reaches && excused:
			t.Errorf("%s alone gives a queue a policy, but notForQueues says that %s", s.Name, reason)
		}
	}
}
