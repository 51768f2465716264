package registry

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
)

// allocated returns the bytes that f allocates, which count its work on any machine.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestDeletedChannelsDoNotSlowTheirTopic(t *testing.T) {
	for way, intend := range map[string]func(*Registry, Intent){
		"gossip":  func(r *Registry, i Intent) { r.Intents.Intend(i) },
		"catalog": func(r *Registry, i Intent) { r.Intents.Catalog().Apply(r.Intents.Proposal(i)) },
	} {
		r, last := newTest(0), 0
		cost := func(channels int) uint64 {
			return allocated(func() {
				for range channels {
					last++
					name := fmt.Sprint("worker", last)
					intend(r, Intent{Kind: Create, Topic: "t", Channel: name})
					intend(r, Intent{Kind: Delete, Topic: "t", Channel: name})
					r.Lookups.View()
					r.Intents.DeletedSince("t", name, 0)
					r.Intents.Inherit("t")()
				}
			})
		}
		young := cost(100)
		cost(1000)
		if old := cost(100); old > 3*young {
			t.Errorf("%s: 100 channels allocate %d bytes at first, and %d after 1,000 deletes", way, young, old)
		}
	}
}

func TestCopyDoesNotSurviveADeleteThatArrivesMeanwhile(t *testing.T) {
	r := newTest(0)
	r.SetTopic("t", Topic{})
	defer r.Intents.Inherit("t")()
	createChannel(r, "t", "c")
	deleteChannel(r, "t", "c")
	r.SetTopic("t", with("c"))
	if r.Lookups.Known("t", "c") {
		t.Error("the copy has brought the channel back")
	}
}

func TestCopyOfADocumentDoesNotGrowWithNamesThatComeAndGo(t *testing.T) {
	busy, other, late := newTest(0), newTest(1), newTest(2)
	pull(t, late, busy)
	for i := range 300 {
		busy.SetTopic("t", with(fmt.Sprint(i, "#ephemeral")))
		pull(t, other, busy)
	}
	if kept := len(other.docs.all[busy.ID()].entries); kept > 50 {
		t.Errorf("the copy has %d entries for one channel", kept)
	}
	pull(t, late, other)
	if !late.Lookups.Known("t", "299#ephemeral") {
		t.Error("a node that is far behind has not caught up from the copy")
	}
}

func TestNotesFollowTheirDocuments(t *testing.T) {
	r, other := newTest(0), newTest(1)
	want := func(when string, texts ...string) {
		t.Helper()
		var got []string
		for _, n := range r.Notes(CatalogNote) {
			got = append(got, n.Text)
		}
		if !slices.Equal(got, texts) {
			t.Errorf("%s: got the notes %q, want %q", when, got, texts)
		}
	}
	set := func(text string) {
		other.SetNote(CatalogNote, []byte(text))
		pull(t, r, other)
	}
	set("one")
	set("two")
	want("after a change", "two")
	set("")
	want("after a removal")
	set("three")
	other = New(Options{ID: other.ID(), Generation: 2}, nil)
	other.SetNote(GuardNote, []byte("of another kind"))
	pull(t, r, other)
	want("after a restart")
	set("four")
	want("in the next generation", "four")
	forgetNode(other, r)
	want("after its node is forgotten")
}
