package registry

import (
	"slices"
	"testing"
)

// nextRun returns the registry with which the node of r starts if it has saved nothing.
func nextRun(r *Registry) *Registry {
	next := New(Options{ID: r.ID(), Generation: r.own.generation + 1, Hold: true}, &fakeMembership{})
	next.SetNode(r.own.node)
	return next
}

func TestSuccessorsRepublishTheIntentsThatANodeHasLost(t *testing.T) {
	author := newTest(99)
	author.SetTopic("t", with("reset"))
	deleteChannel(author, "t", "reset")
	createChannel(author, "t", "reset")
	createChannel(author, "t", "e#ephemeral")
	pauseTopic(author, "t", true)
	var others []*Registry
	for n := range 8 {
		others = append(others, newTest(n))
	}
	exchange(t, append(others, author)...)

	restarted := nextRun(author)
	pull(t, restarted, others[0])
	successors := restarted.Successors()
	restarted.Advertise()
	for _, r := range others {
		pull(t, r, restarted)
		if inherits := r.own.has(key(kindCreate, "t", "reset")); inherits != slices.Contains(successors, r.ID()) {
			t.Errorf("%s inherits: %t; the successors are %v", r.ID(), inherits, successors)
		}
	}
	exchange(t, append(others, restarted)...)
	if got, want := restarted.IntentsOf("t"), author.IntentsFor("t", "", "reset"); !slices.Equal(got, want) {
		t.Errorf("the node knows %+v, want %+v", got, want)
	}
}

func TestLostCreateDoesNotUndoALaterDelete(t *testing.T) {
	author, successor, deleter := newTest(1), newTest(2), newTest(3)
	createChannel(author, "t", "c")
	exchange(t, author, successor, deleter)
	deleteChannel(deleter, "t", "c")
	restarted := nextRun(author)
	restarted.Advertise()
	pull(t, successor, restarted) // before the delete has reached it
	exchange(t, restarted, successor, deleter)
	if restarted.Known("t", "c") || successor.own.has(key(kindCreate, "t", "c")) {
		t.Errorf("the channel is back: %+v", restarted.IntentsOf("t"))
	}
}

func TestOnlyANodeThatRanBeforeHasSuccessorsAndTheyAreUp(t *testing.T) {
	lastRun, up, down := newTest(1), newTest(2), newTest(3)
	r := nextRun(lastRun)
	r.members.(*fakeMembership).setDead(down.ID(), true)
	exchange(t, r, up, down)
	if got := r.Successors(); got != nil {
		t.Errorf("a node that nobody knows has the successors %v", got)
	}
	pull(t, up, lastRun)
	pull(t, r, up)
	if got := r.Successors(); !slices.Equal(got, []string{up.ID()}) {
		t.Errorf("the successors are %v, want only %s", got, up.ID())
	}
}
