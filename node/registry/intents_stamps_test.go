package registry

import (
	"testing"
	"testing/synctest"
	"time"
)

// wantDeleted checks whether a known delete applies to the queue that a node has, or would create now.
func wantDeleted(t *testing.T, r *Registry, topic, channel string, want bool) {
	t.Helper()
	if got := r.Intents.DeletedSince(topic, channel, r.Intents.CreationCounter(topic, channel)); got != want {
		t.Errorf("%s/%s counts as deleted: %v, want %v", topic, channel, got, want)
	}
}

func TestMissedDeleteSparesQueuesThatAreCreatedAgain(t *testing.T) {
	r, _ := onTestDisk(t)
	other := newTest(2)
	r.SetTopics(map[string]Topic{"kept": with("c", "d"), "lost": with("c"), "removed": with()})
	pull(t, other, r)
	deleteChannel(other, "kept", "c")
	deleteTopic(other, "lost")
	deleteTopic(other, "removed")
	succeed(t, r.Persist())

	r = reopened(t, r.opts.DataPath)
	pull(t, r, other)
	wantDeleted(t, r, "removed", "", true)
	r.RemoveTopic("removed")
	r.SetTopics(map[string]Topic{"kept": with("c", "d"), "removed": with()})
	r.SetTopic("lost", with("c"))
	wantDeleted(t, r, "kept", "c", true)
	wantDeleted(t, r, "kept", "d", false)
	wantDeleted(t, r, "lost", "c", false)
	wantDeleted(t, r, "removed", "", false)
}

func TestCopiedChannelIsNoOlderThanItsTopic(t *testing.T) {
	r, other := newTest(1), newTest(2)
	other.SetTopic("earlier", with("c"))
	other.SetTopic("t", with())
	pull(t, r, other)
	defer r.Intents.Inherit("t")()
	if got, want := r.Intents.CreationCounter("t", "c"), other.Intents.CreationCounter("t", ""); got != want {
		t.Errorf("got the counter %d, want %d", got, want)
	}
}

func TestDeleteIsKeptWhileAnOlderEntryWouldCountAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, slow := newTest(1), newTest(2)
		runUntilCleanup(t, r)
		slow.SetTopic("t", with("held"))
		pull(t, r, slow)
		r.Intents.Catalog().Apply(propose(r, Create, "t", "committed", false))
		createChannel(r, "t", "applied")
		kept := map[string]bool{"held": true, "committed": true, "applied": false}
		for channel := range kept {
			deleteChannel(r, "t", channel)
		}
		time.Sleep(3 * appliedLife)
		for channel, want := range kept {
			if _, got := r.Intents.Deleted("t", channel); got != want {
				t.Errorf("the delete of %s is known: %v", channel, got)
			}
		}
	})
}

func TestNewsNamesTheAuthorOfADelete(t *testing.T) {
	r, author, target := newTest(1), newTest(2), newTest(3)
	pull(t, target, r)
	createTopic(author, "t")
	deleteTopic(author, "t")
	pull(t, r, author)
	createChannel(r, "t", "c")
	digest, latest := r.News("t", "c")
	_, err := target.Merge(latest)
	succeed(t, err)
	wantNames(t, target.Lookups.Channels("t"), "c")
	for _, chunk := range r.Answer(target.Missing(digest)) {
		_, err := target.Merge(chunk)
		succeed(t, err)
	}
	if !target.Intents.DeletedSince("t", "", 0) {
		t.Error("the target would create the channel in a topic that it deletes later")
	}
}
