package registry

import (
	"encoding/json"
	"slices"
	"testing"
)

// formerMembers is the membership of a node that has met the nodes 2 and 3 in its last run.
type formerMembers struct{ *fakeMembership }

func (formerMembers) Names() map[string]string {
	return map[string]string{id(2): "author", id(3): "third"}
}

// restarted returns the next run of node 1, which has heard from nobody.
func restarted(t *testing.T, r *Registry) *Registry {
	t.Helper()
	succeed(t, r.closeStore())
	r = reopened(t, r.opts.DataPath)
	t.Cleanup(r.store.closeLog)
	r.SetNode(Node{})
	r.Intents.SettleCachedChannels("t") // a node runs before it knows its members
	succeed(t, r.Persist())
	r.Connect(formerMembers{&fakeMembership{}})
	return r
}

// withCachedChannels returns a node that has restarted after author had created the channels a and b of t.
func withCachedChannels(t *testing.T) (r, author *Registry) {
	r, _ = onTestDisk(t)
	author = newTest(2)
	createChannel(author, "t", "a")
	createChannel(author, "t", "b")
	pull(t, r, author)
	return restarted(t, r), author
}

func wantCached(t *testing.T, r *Registry, want ...string) {
	t.Helper()
	if got := r.Intents.UseCachedChannels("t"); !slices.Equal(got, want) {
		t.Errorf("the cached channels are %q, want %q", got, want)
	}
}

func TestCachedChannelsOutliveRestartsAndAreNeverPublished(t *testing.T) {
	r, _ := withCachedChannels(t)
	r = restarted(t, r)
	third := newTest(3)
	exchange(t, r, third)
	succeed(t, r.Persist())
	if r.Lookups.Known("t", "") || third.Lookups.Known("t", "") {
		t.Error("lookups list the topic")
	}
	wantCached(t, r, "a", "b")
}

func TestCachedCreatesKeepTheirFormat(t *testing.T) {
	r, _ := withCachedChannels(t)
	r.Intents.SetDeclined("t", "a", true)
	r.Intents.UseCachedChannels("t")
	for k, want := range map[string]string{
		"M/t/a": `{"key":"M/t/a","stamp":"2.` + id(2) + `"}`,
		"M/t/b": `{"key":"M/t/b","stamp":"3.` + id(2) + `","paused":true}`,
	} {
		if got, _ := json.Marshal(r.entryToSave(k)); string(got) != want {
			t.Errorf("saved %s, want %s", got, want)
		}
	}
}

func TestOnlyCreatesThatANodeWouldForgetAreCached(t *testing.T) {
	r, _ := onTestDisk(t)
	author := newTest(2)
	for _, channel := range []string{"a", "deleted", "e#ephemeral", "had"} {
		createChannel(author, "t", channel)
	}
	pull(t, r, author)
	succeed(t, r.Persist())
	createChannel(r, "t", "own")
	r.SetTopic("t", with("had"))
	deleteChannel(author, "t", "deleted")
	pull(t, r, author)
	succeed(t, r.Persist())
	if got := reopened(t, r.opts.DataPath).Intents.cache.unconfirmed["t"]; len(got) != 1 || !got["a"] {
		t.Errorf("the cache has %v", got)
	}
	r.RemoveTopic("t")
	wantCached(t, restarted(t, r), "a", "had")
}

func TestChannelThatWasDeletedOnThisNodeIsNotTakenFromTheCache(t *testing.T) {
	r, _ := withCachedChannels(t)
	r.SetTopic("t", with())
	r.Intents.SetDeclined("t", "a", true)
	wantCached(t, r, "b")
}

func TestNodeWithoutAMeshUsesNoCachedChannel(t *testing.T) {
	r, _ := withCachedChannels(t)
	wantCached(t, reopened(t, r.opts.DataPath))
}

func TestConfirmedCreateStaysCachedForTheNextOutage(t *testing.T) {
	r, author := withCachedChannels(t)
	pull(t, r, author)
	pull(t, r, newTest(3))
	wantCached(t, r)
	r.Intents.SettleCachedChannels("t")
	wantCached(t, restarted(t, r), "a", "b")
}

func TestProvisionalChannelIsRegisteredOrDeletedOnceItsFateIsKnown(t *testing.T) {
	deleteAtThird := func(t *testing.T, author *Registry) *Registry {
		third := newTest(3)
		pull(t, third, author)
		deleteTopic(third, "t")
		third.docs.remove(third.docs.all[author.ID()])
		return third
	}
	for name, c := range map[string]struct {
		learn     func(t *testing.T, r, author *Registry)
		isDeleted bool
	}{
		"the author is back": {learn: func(t *testing.T, r, author *Registry) { pull(t, r, author) }},
		"the author is back, and its delete has expired": {
			learn: func(t *testing.T, r, _ *Registry) {
				if pull(t, r, newTest(2)); r.Intents.SettleCachedChannels("t") != nil {
					t.Error("the node deletes a channel that a missing member may have")
				}
				pull(t, r, newTest(3))
			},
			isDeleted: true,
		},
		"the author is forgotten": {learn: func(_ *testing.T, r, _ *Registry) { r.Connect(&fakeMembership{}) }},
		"the node joins another mesh": {learn: func(t *testing.T, r, _ *Registry) {
			succeed(t, r.JoinMesh(1, false))
			pull(t, r, newTest(3))
		}},
		"another node has deleted it": {
			learn: func(t *testing.T, r, author *Registry) { pull(t, r, deleteAtThird(t, author)) }, isDeleted: true,
		},
		"another node has it again": {learn: func(t *testing.T, r, author *Registry) {
			third := deleteAtThird(t, author)
			third.SetTopic("t", with("b"))
			pull(t, r, third)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r, author := withCachedChannels(t)
			r.counter += 10 // its new queues are newer than the delete
			r.Intents.AdoptChannel("t", "a")
			wantCached(t, r, "b")
			r = restarted(t, r)
			if r.SetTopic("t", with("a", "b")); !r.Lookups.Known("t", "a") || r.Lookups.Known("t", "b") {
				t.Fatalf("lookups list %q, want only the adopted channel", r.Lookups.Channels("t"))
			}
			r.Intents.Grown()
			c.learn(t, r, author)
			succeed(t, r.Persist())
			if !r.Intents.IsProvisional("t", "b") {
				t.Error("a save has settled the channel")
			}
			if !slices.Contains(r.Intents.Grown(), "t") {
				t.Error("nothing tells the node to settle the topic")
			}
			if deleted := r.Intents.SettleCachedChannels("t"); slices.Equal(deleted, []string{"b"}) != c.isDeleted {
				t.Errorf("the node deletes %q", deleted)
			}
			if r.Intents.HasUnconfirmedChannels("t") || r.Intents.IsProvisional("t", "b") {
				t.Error("the channel is still provisional")
			}
		})
	}
}

func TestChannelThatTheNodeHasNotMadeFromItsCacheIsNeverDeleted(t *testing.T) {
	r, _ := withCachedChannels(t)
	pull(t, r, newTest(2))
	if deleted := r.Intents.SettleCachedChannels("t"); deleted != nil {
		t.Errorf("the node deletes %q", deleted)
	}
	if left := restarted(t, r).Intents.cache.byKey; len(left) > 0 {
		t.Errorf("the disk still has %v", left)
	}
}

func TestIncompleteDocumentOfTheAuthorSettlesNothing(t *testing.T) {
	r, author := withCachedChannels(t)
	pull(t, r, newTest(3))
	r.docs.add(author.ID(), 0) // as for the first part of a snapshot
	r.Intents.SettleCachedChannels("t")
	wantCached(t, r, "a", "b")
}
