package registry

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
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
	successors := restarted.Intents.Successors()
	restarted.Advertise()
	for _, r := range others {
		pull(t, r, restarted)
		if inherits := r.own.has(key(kindCreate, "t", "reset")); inherits != slices.Contains(successors, r.ID()) {
			t.Errorf("%s inherits: %t; the successors are %v", r.ID(), inherits, successors)
		}
	}
	exchange(t, append(others, restarted)...)
	if got, want := restarted.Intents.IntentsOf("t"), author.Intents.IntentsFor("t", "", "reset"); !slices.Equal(got, want) {
		t.Errorf("the node knows %+v, want %+v", got, want)
	}
}

func TestLostSubscriptionBringsBackAChannelThatOtherNodesHave(t *testing.T) {
	for name, c := range map[string]struct {
		lost, ofOther Topic
		comesBack     bool
	}{
		"the other node has copied it": {sharing("c"), with("c"), true},
		"no other node has it":         {sharing("c"), with(), false},
		"it never had a consumer":      {with("c"), with("c"), false},
	} {
		author, other := newRelaying(1), newRelaying(2)
		var log strings.Builder
		other.log = slog.New(slog.NewTextHandler(&log, nil))
		author.SetTopic("t", c.lost)
		other.SetTopic("t", c.ofOther)
		exchange(t, author, other)
		restarted := nextRun(author)
		restarted.SetTopic("t", with())
		restarted.Advertise()
		exchange(t, restarted, other)
		if got := restarted.Intents.ChannelsBeyond("t", nil); slices.Contains(got, MeshChannel{Name: "c", Shared: true}) != c.comesBack {
			t.Errorf("%s: the node sees %+v", name, got)
		}
		if strings.Contains(log.String(), "count=1 channels=t/c") != c.comesBack {
			t.Errorf("%s: the other node has logged %q", name, &log)
		}
		restarted.SetTopic("t", sharing("c"))
		if pull(t, other, restarted); len(other.Intents.Inherited()) > 0 {
			t.Errorf("%s: the other node keeps the name although the consumer is back", name)
		}
	}
}

func TestDeletedSubscriptionDoesNotReplaceANewerName(t *testing.T) {
	author, other := newRelaying(1), newRelaying(2)
	author.SetTopic("t", sharing("c"))
	pull(t, other, author)
	deleteChannel(other, "t", "c")
	other.SetTopic("t", with("c"))
	other.KeepNames("t", true)
	restarted := nextRun(author)
	restarted.Advertise()
	pull(t, other, restarted)
	if other.RemoveTopic("t"); !other.Lookups.Known("t", "c") {
		t.Error("the name of the new channel is gone")
	}
}

func TestNothingIsInheritedFromANodeThatHasSavedEverything(t *testing.T) {
	author, other := newRelaying(1), newRelaying(2)
	other.SetTopic("t", with("c"))
	own := other.own.version
	for _, run := range []*Registry{author, nextRun(author)} {
		run.SetTopic("t", sharing("c"))
		createChannel(run, "t", "d")
		run.Advertise()
		pull(t, other, run)
	}
	if other.own.version != own {
		t.Errorf("the other node has changed its document to %q", other.own.liveKeys())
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
	if restarted.Lookups.Known("t", "c") || successor.own.has(key(kindCreate, "t", "c")) {
		t.Errorf("the channel is back: %+v", restarted.Intents.IntentsOf("t"))
	}
}

func TestLostCreateDoesNotUndoALaterLocalDelete(t *testing.T) {
	author, successor := newTest(1), newTest(2)
	createChannel(author, "t", "c")
	author.Intents.SetDeclined("t", "c", true)
	pull(t, successor, author)
	restarted := nextRun(author)
	restarted.Advertise()
	if exchange(t, restarted, successor); restarted.Lookups.Known("t", "c") {
		t.Errorf("the channel is back: %+v", restarted.Intents.IntentsOf("t"))
	}
}

func TestChannelThatItsNodeHasGivenUpIsNotGivenBack(t *testing.T) {
	for name, start := range map[string]func(*Registry){
		"the node deleted its copy while it was cut off": func(r *Registry) {
			r.SetTopic("t", with())
			r.Intents.SetDeclined("t", "c", true)
		},
		"the node no longer has the topic": func(*Registry) {},
	} {
		author, other := newRelaying(1), newRelaying(2)
		author.SetTopic("t", sharing("c"))
		other.SetTopic("t", with("c"))
		exchange(t, author, other)
		restarted := nextRun(author)
		start(restarted)
		restarted.Advertise()
		exchange(t, restarted, other)
		if other.SetTopic("t", with()); other.Lookups.Known("t", "c") {
			t.Errorf("%s: the channel is still listed, although no node has it", name)
		}
	}
}

func TestCopyOfAnotherNodesCreateIsNotRepublished(t *testing.T) {
	author, holder, other := newTest(1), newTest(2), newTest(3)
	createChannel(author, "t", "c")
	exchange(t, author, holder, other)
	holder.mu.Lock()
	holder.Intents.inheritFrom(author.ID(), holder.index.orphanedEntries(holder.docs.all[author.ID()]))
	holder.commitAndUnlock()
	pull(t, other, holder)
	if !other.docs.all[holder.ID()].has(key(kindCreate, "t", "c")) {
		t.Fatal("the holder has no copy")
	}

	restarted := nextRun(holder) // it drops its copy if it finds the author up
	restarted.Advertise()
	if pull(t, other, restarted); other.own.has(key(kindCreate, "t", "c")) {
		t.Error("the other node has copied the create")
	}
}

func TestLostPauseDoesNotReplaceALaterResume(t *testing.T) {
	author, successor := newTest(1), newTest(2)
	pauseTopic(author, "t", true)
	pull(t, successor, author)
	pauseTopic(successor, "t", false)
	restarted := nextRun(author)
	restarted.Advertise()
	if pull(t, successor, restarted); successor.Intents.Paused("t", "") {
		t.Error("the topic is paused again")
	}
}

func TestOnlyANodeThatRanBeforeHasSuccessorsAndTheyAreUp(t *testing.T) {
	lastRun, up, down := newTest(1), newTest(2), newTest(3)
	r := nextRun(lastRun)
	r.members.(*fakeMembership).setDead(down.ID(), true)
	exchange(t, r, up, down)
	if got := r.Intents.Successors(); got != nil {
		t.Errorf("a node that nobody knows has the successors %v", got)
	}
	pull(t, up, lastRun)
	pull(t, r, up)
	if got := r.Intents.Successors(); !slices.Equal(got, []string{up.ID()}) {
		t.Errorf("the successors are %v, want only %s", got, up.ID())
	}
}

func TestSuccessorSavesOnlyTheCreatesThatTheirAuthorCannot(t *testing.T) {
	r, _ := onTestDisk(t)
	disk := new(testdisk.Disk)
	author := New(Options{ID: id(2), Generation: 1, DataPath: t.TempDir(), Disk: disk}, &fakeMembership{})
	t.Cleanup(author.store.closeLog)
	wantSaved := func(want ...string) {
		t.Helper()
		pull(t, r, author)
		succeed(t, r.Persist())
		if got := slices.Sorted(slices.Values(reopened(t, r.opts.DataPath).own.liveKeys())); !slices.Equal(got, want) {
			t.Errorf("the successor has saved %q, want %q", got, want)
		}
	}
	createChannel(author, "t", "saved")
	succeed(t, author.Persist())
	disk.Fail(testdisk.Write, "*")
	createChannel(author, "t", "first")
	wantSaved()
	if author.Persist() == nil {
		t.Fatal("the disk works")
	}
	wantSaved("m/t/first")
	createTopic(author, "later")
	deleteChannel(author, "t", "first")
	createChannel(author, "t", "second")
	wantSaved("m/later", "m/t/second")
	disk.Mend()
	succeed(t, author.Persist())
	wantSaved()
}

func TestNextNodeSavesACreateOnceASuccessorIsDown(t *testing.T) {
	r, _ := onTestDisk(t)
	author := newTest(2)
	createChannel(author, "t", "c")
	author.Intents.announceFailedSave()
	pull(t, r, author)
	var earlier []*document
	for n := 3; len(earlier) < wantedCopies; n++ {
		if other := newTest(n); successorOrder(id(2), other.own) < successorOrder(id(2), r.own) {
			pull(t, r, other)
			earlier = append(earlier, r.docs.all[id(n)])
		}
	}
	for _, want := range []bool{false, true} {
		succeed(t, r.Persist())
		if got := reopened(t, r.opts.DataPath).Lookups.Known("t", "c"); got != want {
			t.Errorf("the node has saved the create: %t, want %t", got, want)
		}
		r.docs.setAlive(earlier[0], false)
	}
}
