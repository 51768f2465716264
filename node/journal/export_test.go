package journal

import (
	"errors"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

func TestCopyHasWhatItsChannelNeedsAtTheEnd(t *testing.T) {
	original, c := orders(t, open(t, t.TempDir(), Options{}))
	publish(t, original, "finished before", "in flight", "finished meanwhile")
	c.take(t, 3)
	c.finish("finished before")
	publish(t, original, "unread")
	original.SetOpen(false)
	publish(t, original, "emptied meanwhile")

	dir := t.TempDir()
	j := open(t, dir, Options{})
	export := original.Export()
	catchUp := func() {
		page, _, err := export.Read(1 << 20)
		must(t, err)
		must(t, j.Topic(original.Name()).Publish(page))
	}
	catchUp()
	c.finish("finished meanwhile")
	must(t, original.Empty())
	publish(t, original, "waiting", "picked meanwhile", "last")
	catchUp()
	_, remove, err := original.Pick(func(m *message.Message) bool { return m.Body == "picked meanwhile" })(1, 1<<20)
	must(t, err)
	must(t, remove())
	original.Seal(true)
	if err := original.Publish(batch("late")); !errors.Is(err, ErrSealed) {
		t.Errorf("a sealed topic answers %v", err)
	}
	catchUp()
	outline, err := export.Outline()
	must(t, err)
	if j.topic("without the messages").Import(outline) == nil {
		t.Error("an outline was imported without its messages")
	}
	must(t, j.Topic(original.Name()).Import(outline))
	must(t, j.Close())

	_, c = orders(t, open(t, dir, Options{}))
	if got, want := c.take(t, 4), []string{"in flight", "unread", "waiting", "last"}; !slices.Equal(got, want) {
		t.Errorf("the copy delivers %q, want %q", got, want)
	}
}

func TestSealWaitsForABatchThatHasOnlyStarted(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	w, err := topic.Start(batch("early"))
	must(t, err)
	if topic.Seal(true); topic.Unfinished() != 1 {
		t.Errorf("a sealed topic has %d messages, want the one that was under way", topic.Unfinished())
	}
	must(t, w.Wait())
}

func TestStartDoesNotWaitForATopicThatExcludesPublishers(t *testing.T) {
	topic := open(t, t.TempDir(), Options{}).topic("orders")
	defer topic.excludePublishers()()
	if _, err := topic.Start(batch("x")); err == nil {
		t.Error("a batch has joined a write")
	}
}

func TestNoteOutlivesItsTopicAndIsNone(t *testing.T) {
	dir := t.TempDir()
	j := open(t, dir, Options{})
	publish(t, j.topic("orders"), "x")
	j.SetNote("orders", "b")
	j.SetNote("orders", "a")
	must(t, j.RemoveTopic("orders"))
	saveSnapshot(t, j.replica)
	must(t, j.Close())
	j = open(t, dir, Options{})
	if j.Note("orders") != "a" || len(j.Topics())+len(j.Usage()) > 0 {
		t.Errorf("got the note %q and the topics %q, want the last note and no topic", j.Note("orders"), j.names())
	}
}
