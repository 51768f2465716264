package registry

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// exchange gives each registry the documents of all.
func exchange(t *testing.T, all ...*Registry) {
	t.Helper()
	for range 2 {
		for _, r := range all {
			pull(t, all[0], r)
			pull(t, r, all[0])
		}
	}
}

// forgetNode makes some registries forget a node.
func forgetNode(gone *Registry, at ...*Registry) {
	for _, r := range at {
		r.members.(*fakeMembership).setDead(gone.ID(), true)
		r.members.(*fakeMembership).forget(gone.ID())
		r.MembersChanged()
		r.tick()
	}
}

func newRelaying(n int) *Registry {
	r := newTest(n)
	node := r.own.node
	node.Relays = true
	r.SetNode(node)
	return r
}

func sharing(channel string) Topic { return Topic{Channels: []Channel{{Name: channel, Shared: true}}} }

func TestAFewHeirsKeepWhatAForgottenNodeKnew(t *testing.T) {
	for name, failing := range map[string]int{"the first in line": 0, "the next, if those do nothing": wantedCopies} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gone := newTest(99)
				gone.SetTopic("t", with("c", "deleted", "e#ephemeral"))
				deleteChannel(gone, "t", "deleted")
				pauseTopic(gone, "t", true)
				var line []*Registry
				for n := range 12 {
					line = append(line, newTest(n))
				}
				exchange(t, append(line, gone)...)
				slices.SortFunc(line, func(a, b *Registry) int {
					return int(a.Intents.successorRank(gone.ID())) - int(b.Intents.successorRank(gone.ID()))
				})
				line = line[failing:]
				forgetNode(gone, line...)
				for range 4 {
					for _, r := range line {
						r.tick()
						wantLookup(t, r, "t", "c | ")
						if !slices.Equal(r.Intents.IntentsOf("t"), gone.Intents.IntentsOf("t")) {
							t.Errorf("intents are %+v", r.Intents.IntentsOf("t"))
						}
					}
					exchange(t, line...)
					time.Sleep(turnDelay)
				}
				for place, r := range line {
					_, hasDelete := r.ownValue("d/t/deleted")
					if successor := place < wantedCopies; hasDelete != successor || (len(r.Intents.Inherited()) > 0) != successor || len(r.Intents.orphans) > 0 {
						t.Errorf("place %d has %v and %d estates", place, r.own.liveKeys(), len(r.Intents.orphans))
					}
				}
			})
		})
	}
}

func TestInheritedNamesAreSavedUntilTheyEnd(t *testing.T) {
	register := func(topic Topic) func(*Registry) {
		return func(r *Registry) {
			r.SetTopic("t", topic)
			r.RemoveTopic("t")
		}
	}
	for name, c := range map[string]struct {
		then func(*Registry)
		want string
	}{
		"nothing happens":               {func(*Registry) {}, "c | "},
		"a delete":                      {func(r *Registry) { deleteChannel(r, "t", "c") }, " | "},
		"their time is over":            {func(r *Registry) { r.Intents.DropInherited("t") }, "unknown"},
		"a node takes them over":        {register(sharing("c")), "unknown"},
		"a node has only a copy of one": {register(with("c")), "c | "},
	} {
		t.Run(name, func(t *testing.T) {
			gone, successor := newRelaying(2), newRelaying(1)
			successor.opts.DataPath = t.TempDir()
			successor.store.dir = successor.opts.DataPath
			defer successor.closeStore()
			gone.SetTopic("t", sharing("c"))
			pull(t, successor, gone)
			forgetNode(gone, successor)
			successor.Persist()
			c.then(successor)
			successor.Persist()
			wantLookup(t, successor, "t", c.want)
			wantLookup(t, reopened(t, successor.opts.DataPath), "t", c.want)
		})
	}
}

func TestWhatAnEmptyNodeKnewOutlivesARestartOfAllOthers(t *testing.T) {
	gone, successor := newTest(2), newTest(1)
	successor.opts.DataPath = t.TempDir()
	successor.store.dir = successor.opts.DataPath
	defer successor.closeStore()
	gone.SetTopic("t", with("c", "deleted"))
	deleteChannel(gone, "t", "deleted")
	pauseTopic(gone, "t", true)
	pull(t, successor, gone)
	successor.members.(*fakeMembership).setDead(gone.ID(), true) // its goodbye comes before it knows that it is empty
	successor.MembersChanged()
	successor.tick()
	gone.SetLeft(true)
	pull(t, successor, gone)
	successor.tick()

	successor.Persist()
	again := reopened(t, successor.opts.DataPath)
	wantLookup(t, again, "t", "c | ")
	if got := again.Intents.IntentsOf("t"); !slices.Equal(got, gone.Intents.IntentsOf("t")) {
		t.Errorf("intents are %+v", got)
	}
}

func TestDeletesWaitForAForgottenNodeOnNodesThatNeverMetIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone, successor, newcomer := newTest(1), newTest(2), newTest(3)
		runUntilCleanup(t, newcomer)
		gone.SetTopic("t", with("c"))
		pull(t, successor, gone)
		forgetNode(gone, successor)
		exchange(t, successor, newcomer)
		deleteTopic(newcomer, "t")
		exchange(t, successor, newcomer)
		time.Sleep(intentLife - time.Hour)
		pull(t, gone, newcomer)
		wantLookup(t, gone, "t", "unknown")
	})
}

func TestSharedAndDeclinedChannelsOutliveARestart(t *testing.T) {
	r := newRelaying(1)
	r.SetTopic("t", sharing("c"))
	createChannel(r, "t", "d")
	r.Intents.SetDeclined("t", "d", true)
	again := newRelaying(1)
	again.restore(r.stateToSave())
	again.SetTopics(map[string]Topic{"t": with("c")})
	want := []MeshChannel{{Name: "c", Shared: true}, {Name: "d", Created: true, Declined: true}}
	if got := again.Intents.ChannelsBeyond("t", nil); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
