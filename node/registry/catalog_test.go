package registry

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
)

func bare(t *testing.T, number int) *Registry {
	t.Helper()
	return New(Options{ID: fmt.Sprintf("%032x", number), Generation: 1}, nil)
}

func image(t *testing.T, r *Registry) string {
	t.Helper()
	var b bytes.Buffer
	if err := r.Catalog().Snapshot()(&b); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestAgreedDeleteCoversWhatWasThereAndNothingLater(t *testing.T) {
	asker, other := bare(t, 1), bare(t, 2)
	for _, r := range []*Registry{asker, other} {
		r.SetTopic("t", Topic{Channels: []Channel{{Name: "c"}}})
	}
	asker.observeStamp(Stamp{Counter: 10}) // it has heard of all that the other has
	cmd := propose(asker, Delete, "t", "", false)
	for _, r := range []*Registry{asker, other} {
		r.Catalog().Apply(cmd)
		created, here := r.Created("t", "")
		if i := r.IntentsOf("t"); !here || len(i) != 1 || !i[0].Covers(created) {
			t.Errorf("intents %v for what was created at %v", i, created)
		}
		if r.View().Topic("t") != nil || !r.DeletedLately("t") {
			t.Error("a deleted topic is shown")
		}
		r.RemoveTopic("t")
		r.SetTopic("t", Topic{})
		if created, _ := r.Created("t", ""); r.IntentsOf("t")[0].Covers(created) || r.View().Topic("t") == nil {
			t.Error("the delete covers what was created after it")
		}
	}
}

func TestAgreedIntentsAndThoseByGossipAreWeighedTogether(t *testing.T) {
	r := bare(t, 1)
	pauseTopic(r, "t", true)
	r.Catalog().Apply(propose(r, Pause, "t", "", false))
	if i := r.IntentsOf("t"); len(i) != 1 || i[0].Paused {
		t.Errorf("agreed to resume what gossip paused: %v", i)
	}
	pauseTopic(r, "t", true)
	if i := r.IntentsOf("t"); len(i) != 1 || !i[0].Paused {
		t.Errorf("paused by gossip after that: %v", i)
	}
}

func TestATopicMadeWithAChannelOutlivesIt(t *testing.T) {
	for name, change := range map[string]func(*Registry, IntentKind){
		"agreed on": func(r *Registry, kind IntentKind) { r.Catalog().Apply(propose(r, kind, "t", "c", false)) },
		"by gossip": func(r *Registry, kind IntentKind) {
			if kind == Create {
				createChannel(r, "t", "c")
			} else {
				deleteChannel(r, "t", "c")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := bare(t, 1)
			change(r, Create)
			if !r.Known("t", "c") || !r.Known("t", "") {
				t.Error("it is not known")
			}
			change(r, Delete)
			if r.Known("t", "c") || !r.Known("t", "") {
				t.Error("the channel is known, or its topic is not")
			}
		})
	}
}

func TestSameCommandsMakeTheSameMachine(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	proposers := []*Registry{bare(t, 1), bare(t, 2), bare(t, 3)}
	a, b := bare(t, 4), bare(t, 5)
	b.SetTopic("t1", Topic{Channels: []Channel{{Name: "c0"}}}) // what a node has of its own changes nothing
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
		a.Catalog().Apply(cmd)
		b.Catalog().Apply(cmd)
		if i%100 != 99 {
			continue
		}
		if image(t, a) != image(t, b) {
			t.Fatalf("two machines differ after command %d", i)
		}
		c := bare(t, 6)
		if err := c.Catalog().Restore(bytes.NewReader([]byte(image(t, a)))); err != nil || image(t, c) != image(t, a) {
			t.Fatalf("a snapshot does not restore what it was made of: %v", err)
		}
		b = c
	}
}

func TestAgreedDocumentIsNoNode(t *testing.T) {
	r, other := bare(t, 1), bare(t, 2)
	before := r.Hash()
	r.Catalog().Apply(propose(r, Create, "t", "", false))
	if r.Hash() != before || len(r.Documents()) != 1 {
		t.Error("what an authority decided is gossiped")
	}
	if r.View().Topic("t") == nil {
		t.Error("a topic that was agreed on is not known")
	}
	r.SetNote(CatalogNote, []byte("hello"))
	want := other.Missing(r.Digest())
	for _, chunk := range r.Answer(want) {
		if _, err := other.Merge(chunk); err != nil {
			t.Fatal(err)
		}
	}
	if n := other.Notes(CatalogNote); len(n) != 1 || n[0].Text != "hello" || other.View().Topic("t") != nil {
		t.Errorf("notes %v", n)
	}
	select {
	case <-other.NotesChanged():
	default:
		t.Error("nobody is told of a note")
	}
}

func TestSnapshotIsOfItsMoment(t *testing.T) {
	r := bare(t, 1)
	for n := range 300 { // some in every shard
		r.Catalog().Apply(propose(r, Create, fmt.Sprintf("t%d", n), "", false))
	}
	r.Catalog().Apply(r.PolicyProposal("a*", "one"))
	want, write := image(t, r), r.Catalog().Snapshot()
	for n := range 300 {
		r.Catalog().Apply(propose(r, []IntentKind{Delete, Pause, Create}[n%3], fmt.Sprintf("t%d", n), "", true))
	}
	r.Catalog().Apply(r.PolicyProposal("a*", "two"))
	var b bytes.Buffer
	if err := write(&b); err != nil || b.String() != want {
		t.Errorf("commands that came after a snapshot are in it: %v", err)
	}
	if image(t, r) == want {
		t.Error("and not in the catalog")
	}
}

func TestOldestDeletesAreForgotten(t *testing.T) {
	c := newCatalog()
	remove := func(topic string) []string {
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

func TestIntendedNamesWhatChanged(t *testing.T) {
	r := bare(t, 1)
	for n := range 3 {
		r.Catalog().Apply(propose(r, Create, fmt.Sprintf("t%d", n), "", false))
	}
	if all := r.Intended(); len(all) != 3 {
		t.Errorf("after a start: %v", all)
	}
	r.Catalog().Apply(propose(r, Pause, "t1", "", true))
	r.Catalog().Apply(propose(r, Create, "t2", "", false)) // it stands
	r.SetTopic("t0", Topic{})
	if changed := r.Intended(); len(changed) != 1 || changed[0] != "t1" {
		t.Errorf("one was paused: %v", changed)
	}
	if changed := r.Intended(); len(changed) != 0 {
		t.Errorf("nothing happened: %v", changed)
	}
}

func FuzzAgreedApply(f *testing.F) {
	seed := New(Options{ID: id(1), Generation: 1}, nil)
	for _, kind := range []IntentKind{Create, Delete, Pause} {
		f.Add(propose(seed, kind, "t", "c", true), propose(seed, kind, "t", "", false))
	}
	f.Add(seed.PolicyProposal("t*", "max_age=1h"), seed.PolicyProposal("*", ""))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		a, b := bare(t, 1), bare(t, 2)
		b.SetTopic("t", Topic{Channels: []Channel{{Name: "c"}}}) // what a node has of its own changes nothing
		for _, cmd := range [][]byte{propose(seed, Create, "t", "c", false), first, second, first} {
			a.Catalog().Apply(cmd)
			b.Catalog().Apply(cmd)
		}
		if image(t, a) != image(t, b) {
			t.Error("the same commands make two machines")
		}
		restoresItself(t, a)
	})
}

func FuzzAgreedRestore(f *testing.F) {
	seed := New(Options{ID: id(1), Generation: 1}, nil)
	for _, cmd := range [][]byte{propose(seed, Pause, "t", "c", true), propose(seed, Delete, "u", "c", false), seed.PolicyProposal("t*", "x")} {
		seed.Catalog().Apply(cmd)
	}
	var b bytes.Buffer
	_ = seed.Catalog().Snapshot()(&b)
	f.Add(b.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bare(t, 1)
		r.Catalog().Apply(propose(r, Create, "before", "", false))
		before := image(t, r)
		if r.Catalog().Restore(bytes.NewReader(b)) != nil {
			if image(t, r) != before || r.View().Topic("before") == nil {
				t.Error("what cannot be read changed something")
			}
			return
		}
		restoresItself(t, r)
	})
}

func restoresItself(t *testing.T, r *Registry) {
	t.Helper()
	again := bare(t, 3)
	if err := again.Catalog().Restore(bytes.NewReader([]byte(image(t, r)))); err != nil || image(t, again) != image(t, r) {
		t.Errorf("its own snapshot does not restore it: %v", err)
	}
}
