package registry

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestEchoOfADeleteHasItsStampAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		author, lagging, late := newBare(t, 1), newBare(t, 2), newBare(t, 3)
		del := Intent{Kind: Delete, Topic: "t"}
		proposal := author.Intents.Proposal(del)
		if author.Intents.Echo(del) {
			t.Error("an uncommitted delete is echoed")
		}
		author.Intents.Catalog().Apply(propose(author, Create, "other", "", false), proposal) // which raises its stamp
		author.Intents.Echo(del)
		pull(t, lagging, author)
		want, _ := author.Intents.Deleted("t", "")
		if got, _ := lagging.Intents.Deleted("t", ""); got.Stamp != want.Stamp || !lagging.Intents.RecentlyDeleted("t") {
			t.Errorf("the lagging node has %v, want %v as a recent delete", got, want)
		}
		time.Sleep(echoLife)
		pull(t, late, lagging)
		if got := late.Intents.IntentsOf("t"); len(got) > 0 {
			t.Errorf("the expired echo %v is in force", got)
		}
	})
}

func TestEarlierChangeDoesNotPassForACommit(t *testing.T) {
	r := newBare(t, 1)
	resume, pause := propose(r, Pause, "t", "", false), propose(r, Pause, "t", "", true)
	r.Intents.Catalog().Apply(pause)
	if r.Intents.Committed(pause) == nil {
		t.Error("the committed pause is not found")
	}
	for name, proposal := range map[string][]byte{
		"a resume": resume, "a later pause": propose(r, Pause, "t", "", true), "an empty command": nil,
		"another node's pause": propose(newBare(t, 2), Pause, "t", "", true),
	} {
		if r.Intents.Committed(proposal) != nil {
			t.Errorf("%s counts as committed", name)
		}
	}
}

func TestEchoCatalogPassesOnCreatesAndPauses(t *testing.T) {
	r, newcomer := newBare(t, 1), newBare(t, 2)
	r.Intents.Catalog().Apply(propose(r, Create, "t", "c", false), propose(r, Pause, "t", "c", true),
		propose(r, Create, "gone", "", false), propose(r, Delete, "gone", "", false))
	r.Intents.EchoCatalog()
	pull(t, newcomer, r)
	if !newcomer.Lookups.Known("t", "c") || !newcomer.Intents.Paused("t", "c") || len(newcomer.Intents.IntentsOf("gone")) > 0 {
		t.Errorf("the new node has %v and %v, want only a paused channel", newcomer.Intents.IntentsOf("t"), newcomer.Intents.IntentsOf("gone"))
	}
}

func TestEchoCatalogPassesOnADeleteThatANodeHasMissed(t *testing.T) {
	r, away, newcomer := newBare(t, 1), newBare(t, 2), newBare(t, 3)
	create := propose(away, Create, "t", "c", false)
	away.Intents.Catalog().Apply(create)
	away.Intents.Echo(Intent{Kind: Create, Topic: "t", Channel: "c"})
	pull(t, r, away)
	r.Intents.Catalog().Apply(create, propose(r, Delete, "t", "", false))
	r.Intents.EchoCatalog()
	pull(t, newcomer, r)
	if newcomer.Lookups.Known("t", "") || newcomer.Intents.RecentlyDeleted("t") {
		t.Errorf("the new node has %v, want a delete that is not recent", newcomer.Intents.IntentsOf("t"))
	}
}

// commit applies an intent to a node's catalog, and returns the result of Committed.
func commit(r *Registry, i Intent) []byte {
	proposal := r.Intents.Proposal(i)
	r.Intents.Catalog().Apply(propose(r, Pause, "other", "", true), proposal) // which raises its stamp
	return r.Intents.Committed(proposal)
}

// gossipedBy returns the intents about the topic t that a new node without a catalog learns from another.
func gossipedBy(t *testing.T, r *Registry) []Intent {
	newcomer := newBare(t, 9)
	pull(t, newcomer, r)
	return newcomer.Intents.IntentsOf("t")
}

// isSameChange ignores the tag of the mesh, which only a catalog has.
func isSameChange(a, b Intent) bool {
	a.mesh = b.mesh
	return a == b
}

var (
	createOfChannel = Intent{Kind: Create, Topic: "t", Channel: "c"}
	deleteOfTopic   = Intent{Kind: Delete, Topic: "t"}
)

func TestEchoesSayWhatTheCatalogSays(t *testing.T) {
	pause := Intent{Kind: Pause, Topic: "t", Paused: true}
	for name, changes := range map[string][]Intent{
		"a channel, with its topic":   {createOfChannel},
		"a channel of an older topic": {{Kind: Create, Topic: "t"}, createOfChannel},
		"a pause":                     {pause},
		"a resume":                    {pause, {Kind: Pause, Topic: "t"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			author, lagging := newBare(t, 1), newBare(t, 2)
			runUntilCleanup(t, author)
			var commands [][]byte
			for _, i := range changes {
				commands = append(commands, commit(author, i))
				if first, again := author.Intents.Echo(i), author.Intents.Echo(i); !first || again {
					t.Errorf("%s: %v is echoed: %t, and a second time: %t", name, i, first, again)
				}
			}
			if changes[0].Kind == Pause {
				commands = append(commands, commands[0]) // a late answer
			}
			for _, cmd := range commands {
				if !lagging.Intents.EchoCommitted(cmd) {
					t.Errorf("%s does not count as committed", name)
				}
			}
			time.Sleep(2 * echoLife)
			for _, r := range []*Registry{author, lagging} {
				if got, want := gossipedBy(t, r), author.Intents.IntentsOf("t"); !slices.EqualFunc(got, want, isSameChange) {
					t.Errorf("%s: node %s gossips %v, want %v", name, r.ID(), got, want)
				}
			}
		})
	}
}

func TestOnlyAWholeIntentPassesForACommit(t *testing.T) {
	r := newBare(t, 1)
	unknownVersion := commit(r, deleteOfTopic)
	unknownVersion[0]++
	for name, cmd := range map[string][]byte{"nothing": nil, "an unknown version": unknownVersion, "a policy": r.Intents.PolicyProposal("t", "{}")} {
		if r.Intents.Committed(cmd) != nil || newBare(t, 2).Intents.EchoCommitted(cmd) {
			t.Errorf("%s counts as committed", name)
		}
	}
}

func TestOnlyTheConfirmedEchoIsWithdrawn(t *testing.T) {
	r := newBare(t, 1)
	commit(r, deleteOfTopic)
	r.Intents.Echo(deleteOfTopic)
	withdraw := r.Intents.EchoOfDelete("t", "")
	commit(r, deleteOfTopic)
	r.Intents.Echo(deleteOfTopic)
	if withdraw(); len(gossipedBy(t, r)) == 0 {
		t.Error("the echo of a later delete is gone")
	}

	r = newBare(t, 1)
	r.SetTopic("t", with())
	deleteTopic(r, "t")
	if r.Intents.EchoOfDelete("t", "")(); len(gossipedBy(t, r)) == 0 {
		t.Error("a delete that no catalog has is gone")
	}
}

// A node whose disk is restored would otherwise delete its queue again.
func TestEchoOfADeleteIsNeverSaved(t *testing.T) {
	for _, isAuthor := range []bool{true, false} {
		r, _ := onTestDisk(t)
		author, holder := newTest(2), newTest(3)
		if isAuthor {
			author = r
		}
		holder.SetTopic("t", with("c"))
		pull(t, author, holder)
		commit(author, deleteOfTopic)
		author.Intents.Echo(deleteOfTopic)
		pull(t, r, author)
		succeed(t, r.Persist())
		if got := reopened(t, r.opts.DataPath).Intents.IntentsOf("t"); len(got) > 0 {
			t.Errorf("as its author: %t; a restart finds %v", isAuthor, got)
		}
	}
}

func TestExpiredEchoIsNotInherited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		author, heir := newBare(t, 1), newBare(t, 2)
		commit(author, deleteOfTopic)
		author.Intents.Echo(deleteOfTopic)
		time.Sleep(echoLife)
		heir.mu.Lock()
		heir.Intents.inheritFrom(author.ID(), author.own.entries)
		heir.commitAndUnlock()
		if got := heir.Intents.IntentsOf("t"); len(got) > 0 {
			t.Errorf("%v is in force", got)
		}
	})
}

func TestDeleteIsPendingWhileANodeListsItsQueue(t *testing.T) {
	r := newTest(1)
	r.SetTopic("t", with("c"))
	commit(r, deleteOfTopic)
	del := r.Intents.IntentsOf("t")[0]
	before := r.Intents.IsDeletePending(del)
	if r.RemoveTopic("t"); !before || r.Intents.IsDeletePending(del) {
		t.Errorf("it is pending before it is applied: %t, and afterwards: %t", before, r.Intents.IsDeletePending(del))
	}
}

func TestEchoCatalogChangesNoDelete(t *testing.T) {
	for _, hasLater := range []bool{false, true} {
		r, away := newTest(1), newTest(2)
		away.SetTopic("t", with("c"))
		pull(t, r, away)
		commit(r, Intent{Kind: Delete, Topic: "t", ByNsqd: true})
		if hasLater {
			deleteTopic(r, "t")
		}
		want := r.Intents.IntentsOf("t")
		if r.Intents.EchoCatalog(); !slices.EqualFunc(gossipedBy(t, r), want, isSameChange) {
			t.Errorf("the node gossips %v, want %v", gossipedBy(t, r), want)
		}
	}
}
