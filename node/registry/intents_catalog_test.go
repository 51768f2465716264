package registry

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

func newBare(t *testing.T, number int) *Registry {
	t.Helper()
	return New(Options{ID: fmt.Sprintf("%032x", number), Generation: 1}, nil)
}

func catalogBytes(t *testing.T, r *Registry) string {
	t.Helper()
	var b bytes.Buffer
	if err := r.Intents.Catalog().Snapshot()(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestCatalogDeleteCoversOnlyEarlierTopics(t *testing.T) {
	asker, other := newBare(t, 1), newBare(t, 2)
	for _, r := range []*Registry{asker, other} {
		r.SetTopic("t", Topic{Channels: []Channel{{Name: "c"}}})
	}
	asker.observeStamp(Stamp{Counter: 10}) // it has seen all stamps of the other node
	cmd := propose(asker, Delete, "t", "", false)
	for _, r := range []*Registry{asker, other} {
		r.Intents.Catalog().Apply(cmd)
		created, here := r.Created("t", "")
		if i := r.Intents.IntentsOf("t"); !here || len(i) != 1 || !i[0].Covers(created) {
			t.Errorf("intents %v for a topic created at %v", i, created)
		}
		if r.Lookups.View().Topic("t") != nil || !r.Intents.RecentlyDeleted("t") {
			t.Error("a deleted topic is shown")
		}
		r.RemoveTopic("t")
		r.SetTopic("t", Topic{})
		if created, _ := r.Created("t", ""); r.Intents.IntentsOf("t")[0].Covers(created) || r.Lookups.View().Topic("t") == nil {
			t.Error("the delete covers a topic created after it")
		}
	}
}

func TestLatestIntentWinsAcrossCatalogAndGossip(t *testing.T) {
	r := newBare(t, 1)
	pauseTopic(r, "t", true)
	r.Intents.Catalog().Apply(propose(r, Pause, "t", "", false))
	if i := r.Intents.IntentsOf("t"); len(i) != 1 || i[0].Paused {
		t.Errorf("after a resume in the catalog: got %v, want one resume", i)
	}
	pauseTopic(r, "t", true)
	if i := r.Intents.IntentsOf("t"); len(i) != 1 || !i[0].Paused {
		t.Errorf("after a later pause by gossip: got %v, want one pause", i)
	}
}

func TestATopicMadeWithAChannelOutlivesIt(t *testing.T) {
	for name, change := range map[string]func(*Registry, IntentKind){
		"by the catalog": func(r *Registry, kind IntentKind) { r.Intents.Catalog().Apply(propose(r, kind, "t", "c", false)) },
		"by gossip": func(r *Registry, kind IntentKind) {
			if kind == Create {
				createChannel(r, "t", "c")
			} else {
				deleteChannel(r, "t", "c")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newBare(t, 1)
			change(r, Create)
			if !r.Lookups.Known("t", "c") || !r.Lookups.Known("t", "") {
				t.Error("the channel or its topic is unknown after the create")
			}
			change(r, Delete)
			if r.Lookups.Known("t", "c") || !r.Lookups.Known("t", "") {
				t.Error("the channel is known, or its topic is not")
			}
		})
	}
}

func TestSameCommandsMakeTheSameCatalog(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	proposers := []*Registry{newBare(t, 1), newBare(t, 2), newBare(t, 3)}
	a, b := newBare(t, 4), newBare(t, 5)
	b.SetTopic("t1", Topic{Channels: []Channel{{Name: "c0"}}}) // a node's own topics do not affect the catalog
	kinds := []IntentKind{Create, Delete, Pause}
	for i := range 2000 {
		channel := ""
		if rng.IntN(2) == 0 {
			channel = fmt.Sprintf("c%d", rng.IntN(3))
		}
		cmd := propose(proposers[rng.IntN(3)], kinds[rng.IntN(3)], fmt.Sprintf("t%d", rng.IntN(5)), channel, rng.IntN(2) == 0)
		if rng.IntN(50) == 0 {
			cmd = cmd[:rng.IntN(len(cmd))]
		}
		a.Intents.Catalog().Apply(cmd)
		b.Intents.Catalog().Apply(cmd)
		if i%100 != 99 {
			continue
		}
		if catalogBytes(t, a) != catalogBytes(t, b) {
			t.Fatalf("two catalogs differ after command %d", i)
		}
		c := newBare(t, 6)
		if err := c.Intents.Catalog().Restore(bytes.NewReader([]byte(catalogBytes(t, a)))); err != nil || catalogBytes(t, c) != catalogBytes(t, a) {
			t.Fatalf("a restored snapshot differs from its catalog: %v", err)
		}
		b = c
	}
}

func TestCatalogIsNotGossiped(t *testing.T) {
	r, other := newBare(t, 1), newBare(t, 2)
	before := r.Hash()
	r.Intents.Catalog().Apply(propose(r, Create, "t", "", false))
	if r.Hash() != before || len(r.Documents()) != 1 {
		t.Error("the catalog is gossiped")
	}
	if r.Lookups.View().Topic("t") == nil {
		t.Error("a topic in the catalog is unknown")
	}
	r.SetNote(CatalogNote, []byte("hello"))
	want := other.Missing(r.Digest())
	for _, chunk := range r.Answer(want) {
		if _, err := other.Merge(chunk); err != nil {
			t.Fatal(err)
		}
	}
	if n := other.Notes(CatalogNote); len(n) != 1 || n[0].Text != "hello" || other.Lookups.View().Topic("t") != nil {
		t.Errorf("notes %v", n)
	}
	select {
	case <-other.NotesChanged():
	default:
		t.Error("NotesChanged did not signal")
	}
}

func TestSnapshotExcludesLaterCommands(t *testing.T) {
	r := newBare(t, 1)
	for n := range 300 { // some in every shard
		r.Intents.Catalog().Apply(propose(r, Create, fmt.Sprintf("t%d", n), "", false))
	}
	r.Intents.Catalog().Apply(r.Intents.PolicyProposal("a*", "one"))
	want, write := catalogBytes(t, r), r.Intents.Catalog().Snapshot()
	for n := range 300 {
		r.Intents.Catalog().Apply(propose(r, []IntentKind{Delete, Pause, Create}[n%3], fmt.Sprintf("t%d", n), "", true))
	}
	r.Intents.Catalog().Apply(r.Intents.PolicyProposal("a*", "two"))
	var b bytes.Buffer
	if err := write(&b); err != nil || b.String() != want {
		t.Errorf("commands that came after a snapshot are in it: %v", err)
	}
	if catalogBytes(t, r) == want {
		t.Error("the later commands did not change the catalog")
	}
}

func TestOldestDeletesAreForgotten(t *testing.T) {
	c := newCatalog()
	remove := func(topic string) []Intent {
		return c.add(Intent{Kind: Delete, Topic: topic, Stamp: Stamp{uint64(len(c.deletes) + 1), id(1)}})
	}
	for _, topic := range []string{"a", "b", "c", "b"} {
		remove(topic)
	}
	for len(c.deletes) < maxCatalogDeletes {
		c.deletes = append(c.deletes, Intent{Kind: Delete, Topic: "long forgotten"})
	}
	for _, step := range []struct {
		topic   string
		changed int
	}{{"d", 2}, {"e", 1}, {"f", 2}} { // the first delete of b is not the one in force
		if changed := remove(step.topic); len(changed) != step.changed {
			t.Errorf("a delete of %s changes %v", step.topic, changed)
		}
	}
	if c.intentsOf("a") != nil || c.intentsOf("c") != nil || len(c.intentsOf("b")) != 1 || len(c.deletes) != maxCatalogDeletes {
		t.Errorf("left %v %v %v, %d deletes", c.intentsOf("a"), c.intentsOf("b"), c.intentsOf("c"), len(c.deletes))
	}
}

func TestIntendedReturnsChangedTopics(t *testing.T) {
	r := newBare(t, 1)
	for n := range 3 {
		r.Intents.Catalog().Apply(propose(r, Create, fmt.Sprintf("t%d", n), "", false))
	}
	if all := r.Intents.Intended(); len(all) != 3 {
		t.Errorf("after a start: %v", all)
	}
	r.Intents.Catalog().Apply(propose(r, Pause, "t1", "", true))
	r.Intents.Catalog().Apply(propose(r, Create, "t2", "", false)) // it exists already
	r.SetTopic("t0", Topic{})
	if changed := r.Intents.Intended(); len(changed) != 1 || changed[0] != "t1" {
		t.Errorf("one was paused: %v", changed)
	}
	if changed := r.Intents.Intended(); len(changed) != 0 {
		t.Errorf("nothing happened: %v", changed)
	}
}

func FuzzCatalogApply(f *testing.F) {
	seed := New(Options{ID: id(1), Generation: 1}, nil)
	for _, kind := range []IntentKind{Create, Delete, Pause} {
		f.Add(propose(seed, kind, "t", "c", true), propose(seed, kind, "t", "", false))
	}
	f.Add(seed.Intents.PolicyProposal("t*", "max_age=1h"), seed.Intents.PolicyProposal("*", ""))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		a, b := newBare(t, 1), newBare(t, 2)
		b.SetTopic("t", Topic{Channels: []Channel{{Name: "c"}}}) // a node's own topics do not affect the catalog
		for _, cmd := range [][]byte{propose(seed, Create, "t", "c", false), first, second, first} {
			a.Intents.Catalog().Apply(cmd)
			b.Intents.Catalog().Apply(cmd)
		}
		if catalogBytes(t, a) != catalogBytes(t, b) {
			t.Error("the same commands give different catalogs")
		}
		wantRestorable(t, a)
	})
}

func FuzzCatalogRestore(f *testing.F) {
	seed := New(Options{ID: id(1), Generation: 1}, nil)
	for _, cmd := range [][]byte{propose(seed, Pause, "t", "c", true), propose(seed, Delete, "u", "c", false), seed.Intents.PolicyProposal("t*", "x")} {
		seed.Intents.Catalog().Apply(cmd)
	}
	var b bytes.Buffer
	_ = seed.Intents.Catalog().Snapshot()(&b)
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		r := newBare(t, 1)
		r.Intents.Catalog().Apply(propose(r, Create, "before", "", false))
		before := catalogBytes(t, r)
		if r.Intents.Catalog().Restore(bytes.NewReader(b)) != nil {
			if catalogBytes(t, r) != before || r.Lookups.View().Topic("before") == nil {
				t.Error("a malformed snapshot changed the catalog")
			}
			return
		}
		wantRestorable(t, r)
	})
}

func wantRestorable(t *testing.T, r *Registry) {
	t.Helper()
	again := newBare(t, 3)
	if err := again.Intents.Catalog().Restore(bytes.NewReader([]byte(catalogBytes(t, r)))); err != nil || catalogBytes(t, again) != catalogBytes(t, r) {
		t.Errorf("its own snapshot does not restore it: %v", err)
	}
}
