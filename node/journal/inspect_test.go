package journal

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestInspectionShowsADelayUntilAllChannelsHaveReleasedIt(t *testing.T) {
	batch := []message.Message{{Due: message.DelayUntil(1 << 40)}}
	released := &cursorState{next: 2}
	released.unfinished.add([]pending{{number: 1, due: dueAtOnce}})
	topic := topicState{cursors: map[string]*cursorState{"billing": released}}
	if due := topic.places().describe([]string{"billing"}, 1, batch[0]).Due; due != 0 {
		t.Errorf("a released message is due at %d", due)
	}
	topic.cursors["mail"] = &cursorState{next: 1}
	if due := topic.places().describe([]string{"billing", "mail"}, 1, batch[0]).Due; due != batch[0].Due {
		t.Errorf("a message that another channel defers is due at %d, want %d", due, batch[0].Due)
	}
}
