package durable

import (
	"slices"
	"testing"
)

func TestLateDeleteSparesOnlyANewerLog(t *testing.T) {
	const stale, deleted = 3, 5
	for name, c := range map[string]struct {
		channel      string
		created      uint64
		wantChannels []string
	}{
		"newer topic":   {"", deleted + 1, []string{"billing"}},
		"newer channel": {"billing", deleted + 1, []string{"billing", "old"}},
		"older topic":   {"", deleted - 1, nil},
		"older channel": {"billing", deleted - 1, []string{"old"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHandOver(t, replicated, replicated)
			late := h.second
			h.first.mesh.created, late.mesh.created = c.created, stale
			reused, _ := durableChannel(t, h.first, "orders", "billing")
			putBodies(t, reused, "a", "b")
			h.first.js.RemoveJournal("group")
			durableChannel(t, late, "orders", "old")
			topic, _ := durableChannel(t, late, "orders", "billing")
			h.follower.lead(t, late, true)

			late.mesh.created = deleted + 2
			reopen := Of(topic).LeaveNewer(c.channel, deleted)
			if c.channel == "" {
				late.mesh.deletes = map[string]uint64{"orders": deleted}
				must(t, late.DeleteTopic("orders"))
			} else {
				late.mesh.deletes = map[string]uint64{"orders:billing": deleted}
				must(t, topic.DeleteChannel("billing"))
			}
			if reopen != nil {
				must(t, reopen())
			}

			var channels []string
			for _, s := range late.Stats("orders", "") {
				for _, channel := range s.Channels {
					channels = append(channels, channel.Name)
				}
			}
			if !slices.Equal(channels, c.wantChannels) {
				t.Fatalf("got the channels %q, want %q", channels, c.wantChannels)
			}
			if c.created > deleted {
				if _, got := consumeBodies(t, late.FindTopic("orders").FindChannel("billing"), 2); !slices.Equal(got, []string{"a", "b"}) {
					t.Errorf("got %q, want both messages", got)
				}
			}
		})
	}
}
