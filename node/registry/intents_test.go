package registry

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestDeleteHidesOlderTopics(t *testing.T) {
	a, b := newTest(1), newTest(2)
	a.SetTopic("t", with("c"))
	pull(t, b, a)
	deleteTopic(b, "t")
	wantLookup(t, b, "t", "unknown")
	wantLookup(t, a, "t", "c | 10.0.0.1")
	pull(t, a, b)
	wantLookup(t, a, "t", "unknown")
	created, _ := a.Created("t", "")
	if i := a.Intents.IntentsOf("t"); len(i) != 1 || i[0].Kind != Delete || !i[0].Covers(created) {
		t.Fatalf("intents are %+v", i)
	}
	if nodes := a.Lookups.View().Nodes(); len(nodes[0].Topics) != 0 {
		t.Errorf("a deleted topic is listed: %v", nodes[0].Topics)
	}
	a.RemoveTopic("t") // as the node does
	a.SetTopic("t", with("d"))
	pull(t, b, a)
	for _, r := range []*Registry{a, b} {
		wantLookup(t, r, "t", "d | 10.0.0.1")
	}
	if created, _ := a.Created("t", ""); a.Intents.IntentsOf("t")[0].Covers(created) {
		t.Error("a delete covers a topic created after it")
	}
}

func TestDeleteOfAChannelHidesItOnly(t *testing.T) {
	a, b := newTest(1), newTest(2)
	a.SetTopic("t", with("c", "d"))
	pull(t, b, a)
	if s := deleteChannel(b, "t", "x"); !s.IsZero() {
		t.Error("deleting an unknown channel returned a stamp")
	}
	deleteChannel(b, "t", "c")
	pull(t, a, b)
	wantLookup(t, a, "t", "d | 10.0.0.1")
	a.SetTopic("t", with("d"))
	a.SetTopic("t", with("c", "d"))
	wantLookup(t, a, "t", "c,d | 10.0.0.1")
}

func TestRenewedChannelsAreThoseThatFollowTheirOwnDelete(t *testing.T) {
	for _, deleted := range [][]string{{"again", "gone"}, {"again", "gone", "a", "b", "c", "d"}} { // fewer than remain, and more
		r := newTest(1)
		r.SetTopic("t", with(append([]string{"kept"}, deleted...)...))
		for _, channel := range deleted {
			deleteChannel(r, "t", channel)
		}
		r.SetTopic("t", with("kept"))
		r.SetTopic("t", with("again", "kept"))
		if got := r.Intents.Renewed("t"); !slices.Equal(got, []string{"again"}) {
			t.Errorf("after %d deletes: got %q", len(deleted), got)
		}
		deleteTopic(r, "t")
		r.RemoveTopic("t")
		r.SetTopic("t", with("again", "kept"))
		if got := r.Intents.Renewed("t"); len(got) > 0 {
			t.Errorf("after the delete of the topic: got %q", got)
		}
	}
}

func TestReturningNodeDoesNotRestoreDeletedTopic(t *testing.T) {
	a, b := newTest(1), newTest(2)
	a.SetTopic("t", with("c"))
	pull(t, b, a)
	deleteTopic(b, "t")

	back := New(Options{ID: id(1), Generation: 2, Hold: true}, &fakeMembership{})
	back.restore(a.stateToSave())
	back.SetNode(Node{BroadcastAddress: "10.0.0.1", TCPPort: 1})
	pull(t, back, b)
	back.SetTopic("t", with("c"))
	wantLookup(t, back, "t", "unknown")
	created, _ := back.Created("t", "c")
	if !back.Intents.IntentsOf("t")[0].Covers(created) {
		t.Error("the stamp did not outlive the restart")
	}
}

func TestRecreatedTopicSurvivesRestart(t *testing.T) {
	a := newTest(1)
	a.SetTopic("t", with())
	deleteTopic(a, "t")
	a.RemoveTopic("t")
	a.SetTopic("t", with())
	again := New(Options{ID: id(1), Generation: 2}, nil)
	again.restore(a.stateToSave())
	again.SetNode(Node{BroadcastAddress: "10.0.0.1", TCPPort: 1})
	again.SetTopic("t", with())
	wantLookup(t, again, "t", " | 10.0.0.1")
}

func TestCreateWithoutProducer(t *testing.T) {
	a, b := newTest(1), newTest(2)
	first := createChannel(a, "t", "c")
	if again := createChannel(a, "t", "c"); again != first {
		t.Error("a second create returned another stamp")
	}
	if bad := createTopic(a, "*"); !bad.IsZero() {
		t.Error("a star was created")
	}
	pull(t, b, a)
	wantLookup(t, b, "t", "c | ")
	deleteTopic(b, "t")
	pull(t, a, b)
	wantLookup(t, a, "t", "unknown")
	if len(a.own.liveKeys()) != 1 { // only the node's own entry remains
		t.Errorf("got keys %v, want one", a.own.liveKeys())
	}
	createTopic(a, "t")
	wantLookup(t, a, "t", " | ")
}

func TestLatestPauseWins(t *testing.T) {
	a, b, c := newTest(1), newTest(2), newTest(3)
	a.SetTopic("t", with("ch"))
	pauseTopic(a, "t", true)
	pauseChannel(a, "t", "ch", true)
	pull(t, b, a)
	pauseTopic(b, "t", false)
	pull(t, c, a)
	pull(t, c, b)
	want := []Intent{{Kind: Pause, Topic: "t", Paused: false}, {Kind: Pause, Topic: "t", Channel: "ch", Paused: true}}
	got := c.Intents.IntentsOf("t")
	for i := range got {
		got[i].Stamp = Stamp{}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got intents %+v, want %+v", got, want)
	}
	select {
	case <-c.C():
	default:
		t.Error("C did not signal")
	}
	deleteTopic(c, "t")
	if got := c.Intents.IntentsOf("t"); len(got) != 1 || got[0].Kind != Delete {
		t.Errorf("a delete leaves %+v", got)
	}
}

func TestConcurrentIntentsAgree(t *testing.T) {
	a, b := newTest(1), newTest(2)
	pauseTopic(a, "t", true)
	pauseTopic(b, "t", false)
	pull(t, a, b)
	pull(t, b, a)
	if x, y := a.Intents.IntentsOf("t"), b.Intents.IntentsOf("t"); !slices.Equal(x, y) || x[0].Paused {
		t.Errorf("%+v and %+v", x, y) // equal counters: the higher id wins
	}
}

func TestDeleteIsRememberedFor45Seconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, late := newTest(1), newTest(2), newTest(3)
		for _, r := range []*Registry{a, b, late} {
			runUntilCleanup(t, r)
		}
		if a.Intents.StillDeleted("t") {
			t.Error("an unknown topic counts as recently deleted")
		}
		a.SetTopic("t", with())
		deleteTopic(a, "t")
		pull(t, b, a)
		time.Sleep(44 * time.Second)
		if !a.Intents.StillDeleted("t") || !b.Intents.StillDeleted("t") {
			t.Error("not recently deleted after 44 s")
		}
		time.Sleep(2 * time.Second)
		pull(t, late, b)
		if a.Intents.StillDeleted("t") || b.Intents.StillDeleted("t") || late.Intents.StillDeleted("t") {
			t.Error("still recently deleted after 46 s on some node")
		}
		a.RemoveTopic("t")
		b.SetTopic("t", with())
		deleteTopic(b, "t")
		b.RemoveTopic("t")
		b.SetTopic("t", with())
		if b.Intents.StillDeleted("t") {
			t.Error("a topic that exists again counts as recently deleted")
		}
	})
}

func TestATopicDeletedThroughAnNsqdIsStillKnownToLookups(t *testing.T) {
	byNsqd := Intent{Kind: Delete, Topic: "t", ByNsqd: true}
	for name, remove := range map[string]func(*Registry, Intent){
		"by gossip":      func(r *Registry, i Intent) { r.Intents.Intend(i) },
		"by the catalog": func(r *Registry, i Intent) { r.Intents.Catalog().Apply(r.Intents.Proposal(i)) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newTest(1)
			r.SetTopic("t", with("c"))
			remove(r, byNsqd)
			r.RemoveTopic("t")
			if got := string(r.Lookups.LookupJSON("t")); got != `{"channels":[],"producers":[]}` || r.Lookups.Known("t", "") {
				t.Errorf("the lookup answers %q", got)
			}
			remove(r, Intent{Kind: Delete, Topic: "t"})
			if got := r.Lookups.LookupJSON("t"); got != nil {
				t.Errorf("after a delete through a lookup as well: %s", got)
			}
		})
	}
}

func TestDeletedReportsOnlyDeletedNames(t *testing.T) {
	r := newTest(1)
	r.SetTopic("t", with("c", "d"))
	deleteChannel(r, "t", "c")
	for name, c := range map[string]struct {
		topic, channel string
		want           bool
	}{
		"a deleted channel":      {"t", "c", true},
		"one that exists":        {"t", "d", false},
		"one that never did":     {"t", "x", false},
		"its topic":              {"t", "", false},
		"a topic that never did": {"u", "", false},
	} {
		if _, got := r.Intents.Deleted(c.topic, c.channel); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
	deleteTopic(r, "t")
	if _, ok := r.Intents.Deleted("t", "d"); !ok {
		t.Error("a channel of a deleted topic is not deleted")
	}
}

func TestADeleteCoversACopyButNotWhatIsCreatedAfterIt(t *testing.T) {
	a, b := newTest(1), newTest(2)
	a.SetTopic("t", with("c"))
	pull(t, b, a)
	pauseTopic(b, "ahead", true) // its next stamp is newer than the delete
	defer b.Intents.Inherit("t")()
	deleteTopic(a, "t")
	b.SetTopic("t", with("c"))
	pull(t, b, a)
	wantLookup(t, b, "t", "unknown")
	b.RemoveTopic("t")
	b.SetTopic("t", with("c", "d"))
	wantLookup(t, b, "t", "c,d | 10.0.0.2")
}
