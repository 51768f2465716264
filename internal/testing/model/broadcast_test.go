package model

import (
	"testing"
	"time"
)

var listener = Consumer{1, "jobs", "live#ephemeral"}

// newDefaultHistory returns a history in which no config file names a durability.
func newDefaultHistory() history {
	h := history{story: newStory(nil)}
	h.ConfigureDurability("")
	h.ExpectReports()
	return h
}

func (h history) wantLoss(t *testing.T, want bool) {
	t.Helper()
	h.settle()
	h.end()
	if b := h.Breach(); (b != nil) != want || (want && b.Promise != "lost") {
		t.Errorf("got %v; m1 should count as lost: %t", b, want)
	}
}

func TestAMessageSurvivesAPowerCutUnlessAPolicyNamesLess(t *testing.T) {
	for name, c := range map[string]struct {
		policy   Settings
		survives bool
	}{
		"no policy":           {nil, true},
		"a limit":             {Settings{"max-attempts": "3"}, true},
		"a key":               {Settings{"key": "topic"}, true},
		"a history":           {Settings{"retain": "1h"}, true},
		"disk":                {Settings{"durability": "disk"}, false},
		"memory":              {Settings{"durability": "memory"}, false},
		"memory with history": {Settings{"durability": "memory", "retain": "1h"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDefaultHistory()
			h.create(c.policy, "a")
			h.put("m1")
			h.crash(PowerCut)
			h.wantLoss(t, c.survives)
		})
	}
}

func TestOnlyABroadcastNeedNotStoreAMessage(t *testing.T) {
	for name, c := range map[string]struct {
		before func(h history)
		stores bool
	}{
		"a broadcast":         {func(h history) { h.Connect(listener) }, false},
		"with a limit":        {func(h history) { h.create(Settings{"max-attempts": "3"}); h.Connect(listener) }, false},
		"no channel":          {func(history) {}, true},
		"a tail":              {func(h history) { h.Connect(Consumer{1, "jobs", "tail123456#ephemeral"}) }, true},
		"a listener has left": {func(h history) { h.Connect(listener)() }, true},
		"an ordinary channel": {func(h history) { h.create(nil, "a"); h.Connect(listener) }, true},
		"fsync by name":       {func(h history) { h.create(withFsync); h.Connect(listener) }, true},
		"a history":           {func(h history) { h.create(Settings{"retain": "1h"}); h.Connect(listener) }, true},
		"a key":               {func(h history) { h.create(Settings{"key": "topic"}); h.Connect(listener) }, true},
		"replicas":            {func(h history) { h.create(Settings{"replicas": "3"}); h.Connect(listener) }, true},
		"a pause":             {func(h history) { h.Pause(1, "jobs", "", true)(OK); h.Connect(listener) }, true},
		"dead letters": {func(h history) {
			h.SetPolicy(1, "orders", Settings{"max-attempts": "1", "dead-letter-topic": "jobs"})(OK)
			h.Connect(listener)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, checksSync := range []bool{false, true} {
				h := newDefaultHistory()
				c.before(h)
				h.settle()
				h.put("m1")
				if !checksSync {
					h.wantLoss(t, c.stores)
					continue
				}
				h.Synced("m1", func(string) int { return 0 })
				if b := h.Breach(); (b != nil) != c.stores {
					t.Errorf("an OK without a sync gives %v", b)
				}
			}
		})
	}
}

func TestAWaitingMessageLeavesABroadcastOnlyWhenAListenerFinishesIt(t *testing.T) {
	for name, c := range map[string]struct {
		after func(h history)
		stays bool
	}{
		"a listener finishes it": {func(h history) { h.Finished(listener, "m1") }, false},
		"a listener only has it": {func(h history) { h.Connect(listener); h.Requeued(listener, "m1", time.Second) }, true},
		"a tail finishes it":     {func(h history) { h.Finished(Consumer{1, "jobs", "tail123456#ephemeral"}, "m1") }, true},
		"the topic has a channel by then": {func(h history) {
			h.create(nil, "a")
			h.Finished(listener, "m1")
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDefaultHistory()
			h.begin(nil)
			c.after(h)
			h.wantLoss(t, c.stays)
		})
	}
}

func TestTheBacklogOfAnEarlierReleaseGetsTheDefaultAfterAWhile(t *testing.T) {
	for _, hadTime := range []bool{false, true} {
		h := newDefaultHistory()
		h.begin(nil, "a")
		h.Reenacted(h.now())
		if hadTime {
			h.settle()
		}
		h.crash(PowerCut)
		h.wantLoss(t, hadTime)
	}
}
