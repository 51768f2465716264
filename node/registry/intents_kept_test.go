package registry

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

// resetBehindAHolder has author delete the topic t and create its channel again, which the node
// with the data directory dir learns and holder does not.
func resetBehindAHolder(t *testing.T, dir string) (r, author, holder *Registry) {
	r, author, holder = New(Options{ID: id(1), Generation: 1, DataPath: dir, Disk: new(testdisk.Disk)}, &fakeMembership{}), newTest(2), newTest(3)
	runUntilCleanup(t, r)
	holder.SetTopic("t", with("c"))
	pull(t, author, holder)
	deleteTopic(author, "t")
	createChannel(author, "t", "c")
	time.Sleep(time.Minute)
	pull(t, r, author)
	time.Sleep(2 * saveDelay)
	return r, author, holder
}

func TestMissedIntentsOutliveARestartWithoutTheirAuthor(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r, author, _ := resetBehindAHolder(t, dir)
		restarted := reopened(t, dir)
		for _, k := range []string{"d/t", "m/t/c"} {
			got, _ := restarted.ownValue(k)
			if want, _ := author.ownValue(k); got != want {
				t.Errorf("%s is %v after the restart, want %v", k, got, want)
			}
			if r.own.has(k) {
				t.Errorf("%s was gossiped twice before the restart", k)
			}
		}
		if left := restarted.own.entries["d/t"].expires.Round(time.Minute); left != intentLife-time.Minute {
			t.Errorf("a delete of a minute ago expires in %v", left)
		}

		restarted.Connect(&fakeMembership{})
		pull(t, restarted, author)
		if keys := restarted.own.liveKeys(); len(keys) > 0 {
			t.Errorf("%q are still gossiped beside their originals", keys)
		}
		if err := restarted.closeStore(); err != nil {
			t.Fatal(err)
		}
		if got := reopened(t, dir).Intents.IntentsOf("t"); len(got) != 2 {
			t.Errorf("a second restart leaves %v", got)
		}
	})
}

func TestIntentsOfOthersLeaveTheDiskOnceAllHaveAppliedThem(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r, author, holder := resetBehindAHolder(t, dir)
		pull(t, holder, author)
		holder.RemoveTopic("t")
		holder.SetTopic("t", with("c"))
		pull(t, r, holder)
		time.Sleep(2 * saveDelay)
		if got := reopened(t, dir).Intents.IntentsOf("t"); len(got) > 0 {
			t.Errorf("the disk still has %v", got)
		}
	})
}

func TestKeptDeleteIsNotRecentAfterACrash(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		r, author, _ := resetBehindAHolder(t, dir)
		deleteTopic(author, "t")
		pull(t, r, author)
		time.Sleep(time.Hour)
		restarted := reopened(t, dir)
		if _, deleted := restarted.Intents.Deleted("t", ""); !deleted || restarted.Intents.RecentlyDeleted("t") {
			t.Errorf("deleted: %t; recently: %t", deleted, restarted.Intents.RecentlyDeleted("t"))
		}
	})
}

func TestJournalOfACopyGetsTheStampOfTheOriginal(t *testing.T) {
	r, other := newTest(1), newTest(2)
	other.SetTopic("t", with("c"))
	pull(t, r, other)
	end := r.Intents.Inherit("t")
	created := r.Intents.CreationCounter("t", "c")
	end()
	deleteChannel(other, "t", "c")
	pull(t, r, other)
	if !r.Intents.DeletedSince("t", "c", created) {
		t.Error("the copy survives the delete of its original")
	}
}

func TestDeleteIsKeptForAnAbsentNodeThatNeverHadTheQueue(t *testing.T) {
	for _, sidecar := range []bool{false, true} {
		dir, members := t.TempDir(), &fakeMembership{}
		r, author, absent := New(Options{ID: id(1), Generation: 1, DataPath: dir, Disk: new(testdisk.Disk)}, members), newTest(2), newTest(3)
		absent.SetNode(Node{Sidecar: sidecar})
		pull(t, r, absent)
		members.setDead(absent.ID(), true)
		members.Expect(absent.ID(), time.Now())
		createTopic(author, "t")
		deleteTopic(author, "t")
		pull(t, r, author)
		if err := r.closeStore(); err != nil {
			t.Fatal(err)
		}
		if _, kept := reopened(t, dir).Intents.Deleted("t", ""); kept == sidecar {
			t.Errorf("the absent node is a sidecar: %t; the delete is kept: %t", sidecar, kept)
		}
	}
}

func TestMissedDeleteHoldsUpOnlyTheMessagesThatItWouldLose(t *testing.T) {
	for name, c := range map[string]struct {
		has       Topic
		recreated bool
		stale     bool
	}{
		"another channel takes them":   {with("c", "other"), false, false},
		"the channel exists again":     {with("c", "other"), true, true},
		"it was the only one to exist": {with("c"), false, true},
	} {
		r, holder := newTest(1), newTest(2)
		holder.SetTopic("t", c.has)
		pull(t, r, holder)
		deleteChannel(r, "t", "c")
		if c.recreated {
			createChannel(r, "t", "c")
		}
		if stale, _ := r.Intents.BehindDeletes(holder.ID(), "t", nil); stale != c.stale {
			t.Errorf("%s: stale is %t", name, stale)
		}
	}
}

func TestDeletesAreKeptForAForgottenNodeUnlessItIsASidecar(t *testing.T) {
	for _, sidecar := range []bool{false, true} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			r, author, gone := New(Options{ID: id(1), Generation: 1, DataPath: dir, Disk: new(testdisk.Disk)}, &fakeMembership{}), newTest(2), newTest(3)
			runUntilCleanup(t, r)
			gone.SetNode(Node{Name: "gone", Sidecar: sidecar})
			pull(t, author, gone)
			forgetNode(gone, author) // r joins only afterwards
			isKept := func(topic string) bool {
				author.SetTopic(topic, with())
				deleteTopic(author, topic)
				author.RemoveTopic(topic)
				pull(t, r, author)
				time.Sleep(2 * saveDelay)
				_, kept := reopened(t, dir).Intents.Deleted(topic, "")
				return kept
			}
			if kept := isKept("soon"); kept == sidecar {
				t.Errorf("sidecar: %t; the delete is kept: %t", sidecar, kept)
			}
			time.Sleep(intentLife)
			if isKept("late") {
				t.Error("a delete is kept although the node is no longer expected")
			}
		})
	}
}

func TestGuessedStampIsNewerThanADeleteFromBeforeTheRestart(t *testing.T) {
	dir := t.TempDir()
	r, author := New(Options{ID: id(1), Generation: 1, DataPath: dir, Disk: new(testdisk.Disk)}, &fakeMembership{}), newTest(2)
	r.SetTopic("t", with("c"))
	pull(t, author, r)
	author.Intents.Intend(Intent{Kind: Delete, Topic: "t", Channel: "c"})
	pull(t, r, author)
	r.SetTopic("t", with())
	if err := r.closeStore(); err != nil {
		t.Fatal(err)
	}

	r = reopened(t, dir)
	r.SetTopic("t", with())
	end := r.Intents.Inherit("t")
	inJournal := r.Intents.CreationCounter("t", "c")
	r.SetTopic("t", with("c"))
	end()
	del, _ := author.Intents.Deleted("t", "c")
	if created, _ := r.Created("t", "c"); del.Covers(created) || inJournal != created.Counter {
		t.Errorf("the copy has the stamp %v, and %d in its journal; want one stamp, after the delete's %v", created, inJournal, del.Stamp)
	}
}

func TestLogOfAnUnregisteredQueueIsNoNewerThanTheNextDelete(t *testing.T) {
	r, author := newTest(1), newTest(2)
	author.SetTopic("t", with("a", "b"))
	pull(t, r, author)
	newest := max(r.Intents.CreationCounter("t", ""), r.Intents.CreationCounter("t", "a"), r.Intents.CreationCounter("t", "b"))
	pull(t, author, r)
	if deleted := deleteTopic(author, "t"); newest > deleted.Counter {
		t.Errorf("a log has the stamp %d, which the later delete %v would spare", newest, deleted)
	}
}
