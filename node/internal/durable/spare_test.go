package durable

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/queue"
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
			putBodies(t, topic, "c")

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
			if c.channel != "" && !slices.Contains(depths(late), "orders:old") {
				t.Error("another channel has lost its message")
			}
			if c.created > deleted {
				if _, got := consumeBodies(t, late.FindTopic("orders").FindChannel("billing"), 3); !slices.Equal(got, []string{"a", "b", "c"}) {
					t.Errorf("got %q, want all messages", got)
				}
			}
		})
	}
}

func TestLateDeleteOfATopicKeepsEveryChannelThatIsOwedItsMessages(t *testing.T) {
	const stale, deleted, newer = 3, 5, 7
	for name, c := range map[string]struct {
		// ofLeader and ofLate hold the stamps of the channels of the earlier leader, and of the node that is late.
		ofLeader, ofLate map[string]uint64

		want []string
	}{
		"only in the journal":        {map[string]uint64{"a": newer, "b": newer}, nil, []string{"t:a", "t:b"}},
		"copied with an older stamp": {map[string]uint64{"a": stale, "b": newer}, nil, []string{"t:a", "t:b"}},
		"added after the delete":     {map[string]uint64{"a": newer}, map[string]uint64{"b": newer, "old": stale}, []string{"t:a", "t:b"}},
		"the only one":               {nil, map[string]uint64{"old": stale}, []string{"t:old"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHandOver(t, replicated, replicated)
				create := func(b *testBroker, created uint64, channels map[string]uint64) *queue.Topic {
					b.mesh.created, b.mesh.copies = created, channels
					must(t, b.Ensure(queue.Names{Topic: "t", Channels: slices.Sorted(maps.Keys(channels))}))
					return b.FindTopic("t")
				}
				putBodies(t, create(h.first, newer, c.ofLeader), "at the leader")
				h.first.js.RemoveJournal("group")
				late := h.second
				topic := create(late, stale, c.ofLate)
				h.follower.lead(t, late, true)
				putBodies(t, topic, "at the late node")
				synctest.Wait()

				late.mesh.created, late.mesh.deletes = newer, map[string]uint64{"t": deleted}
				reopen := Of(topic).LeaveNewer("", deleted)
				topic.Enforce() // as for a new policy, which must not connect the journal again
				must(t, late.DeleteTopic("t"))
				must(t, reopen())
				synctest.Wait()
				if got := depths(late); !slices.Equal(got, c.want) {
					t.Errorf("got messages in %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestLocalDeleteReopensEveryLogThatHasMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandOver(t, replicated, limitsOf(t, "durability=disk"))
		for _, name := range []string{"a", "b"} {
			_, c := durableChannel(t, h.first, "t", name)
			must(t, c.Accept(numbered(1))) // the log that all channels share stays empty
		}
		h.takeOver(t)
		for range 20 { // the journals are visited in random order
			reopen := Of(h.second.FindTopic("t")).LeaveTakenOver()
			must(t, h.second.DeleteTopic("t"))
			must(t, reopen())
			if got, want := depths(h.second), []string{"t:a", "t:b"}; !slices.Equal(got, want) {
				t.Fatalf("got messages in %q, want %q", got, want)
			}
		}
	})
}

func TestLateDeleteSparesANewerLogBesideAnOlderOneEvenIfItIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandOver(t, replicated, limitsOf(t, "durability=disk"))
		late := h.second
		h.first.mesh.created, late.mesh.created = 7, 3
		durableChannel(t, h.first, "t", "new")
		topic, _ := durableChannel(t, late, "t", "old")
		putBodies(t, topic, "deleted")
		h.takeOver(t)

		late.mesh.created, late.mesh.deletes = 7, map[string]uint64{"t": 5}
		reopen := Of(topic).LeaveNewer("", 5)
		if reopen == nil {
			t.Fatal("nothing is spared")
		}
		must(t, late.DeleteTopic("t"))
		must(t, reopen())
		must(t, late.Ensure(queue.Names{Topic: "t"}))
		putBodies(t, late.FindTopic("t"), "next")
		if got := depths(late); !slices.Equal(got, []string{"t:new"}) {
			t.Errorf("got messages in %q, want them in the new channel", got)
		}
	})
}
