package registry

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func wantNames(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func namesOf(all []DocumentStatus) (list []string) {
	for _, d := range all {
		list = append(list, d.Node.Name)
	}
	return list
}

func TestOnlyANodeThatLeftEmptyHoldsNothing(t *testing.T) {
	r := newTest(1)
	for i, end := range []func(*Registry){
		func(*Registry) {}, // it is killed
		func(other *Registry) { other.SetLeft(false) },
		func(other *Registry) { other.SetLeft(true) },
	} {
		other := newTest(2 + i)
		other.SetTopic("t", with("c"))
		end(other)
		pull(t, r, other)
		if !r.OnOtherLiveNode("t", "c") || other.OnOtherLiveNode("t", "c") {
			t.Error("a live node is overlooked, or counts itself")
		}
		if goDown(r, other); r.OnOtherLiveNode("t", "c") {
			t.Error("a dead node counts")
		}
	}
	wantNames(t, namesOf(r.Holders("t")), "node-2", "node-3")
	wantNames(t, namesOf(r.Members()), "node-1", "node-2", "node-3")
	wantNames(t, namesOf(r.MembersAmong([]string{id(3), id(4)})), "node-3")
	if slices.ContainsFunc(r.Documents(), DocumentStatus.GoneForGood) {
		t.Error("a node that is no sidecar is gone for good")
	}
}

// rememberedMembers knows three nodes from an earlier run.
type rememberedMembers struct{ fakeMembership }

func (*rememberedMembers) Names() map[string]string {
	return map[string]string{id(2): "alive", id(3): "down", id(4): "empty"}
}
func (*rememberedMembers) Alive(owner string) bool { return owner <= id(2) }
func (*rememberedMembers) LastRun(owner string) (left, empty bool) {
	return owner > id(2), owner == id(4)
}
func (*rememberedMembers) SetLastRun(string, uint64, bool, bool) {}
func (*rememberedMembers) SetSidecar(string, bool)               {}
func (*rememberedMembers) SetNote(string, string)                {}
func (*rememberedMembers) Note(string) string                    { return "" }
func (*rememberedMembers) IsSidecar(string) bool                 { return false }

func TestNodeWithoutADocumentMayHoldAnything(t *testing.T) {
	r := New(Options{ID: id(1), Generation: 1}, &rememberedMembers{})
	r.SetNode(Node{Name: "self"})
	wantNames(t, namesOf(r.Holders("t")), "down")
	wantNames(t, namesOf(r.Members()), "self", "alive", "down")
	wantNames(t, namesOf(r.MembersAmong([]string{id(1), id(3)})), "self", "down")
	wantNames(t, r.Lacks(id(2), "t", []string{"c", "d"}), "c", "d")
	createTopic(r, "t")
	deleteTopic(r, "t")
	if _, absent := r.Intents.BehindDeletes(id(2), "t", nil); !absent || r.HasDocument(id(2)) || !r.Intents.MayBeDeclined("t", "c") {
		t.Error("an unknown node counts as known")
	}
}

func TestTargetLacksAChannelUntilItHasAppliedItsDelete(t *testing.T) {
	r, target, needed := newTest(1), newTest(2), []string{"c", "d"}
	want := func(wantStale, wantAbsent bool, lacking ...string) {
		t.Helper()
		pull(t, r, target)
		wantNames(t, r.Lacks(target.ID(), "t", needed), lacking...)
		if stale, absent := r.Intents.BehindDeletes(target.ID(), "t", needed); stale != wantStale || absent != wantAbsent {
			t.Errorf("BehindDeletes returns %v and %v", stale, absent)
		}
	}
	want(false, false, "c", "d")
	target.SetTopic("t", with("c", "d"))
	want(false, false)
	r.Intents.Catalog().Apply(propose(r, Delete, "t", "d", false))
	want(true, false, "d")
	succeed(t, target.Intents.Catalog().Restore(strings.NewReader(catalogBytes(t, r))))
	if all := target.Intents.IntentsOf("t"); len(all) != 1 || all[0].Kind != Delete || all[0].Channel != "d" {
		t.Errorf("the target is to apply %+v", all)
	}
	target.SetChannels("t", nil, []string{"d"})
	want(false, true, "d")
	target.SetChannels("t", with("d").Channels, nil)
	want(false, false)
}

func TestNodeThatIsDownHasThePoliciesOfItsTime(t *testing.T) {
	r, other := newTest(1), newTest(2)
	other.Policies.Set("t", "old")
	other.Policies.Set("u", "removed")
	other.Policies.Set("u", "")
	pull(t, r, other)
	r.Policies.Set("t", "new")
	if got := r.Policies.Of(other.ID()); !maps.Equal(got, map[string]string{"t": "old"}) || r.Policies.Of(id(3)) != nil {
		t.Errorf("got the policies %v", got)
	}
}

func TestStoppingNodeStaysClosedToPublishers(t *testing.T) {
	r := newTest(1)
	r.SetStopping()
	r.SetDraining(false)
	if n := r.Members()[0].Node; !n.Draining || !n.Stopping {
		t.Errorf("got %+v", n)
	}
}

// generationKeeper notes the generation of the last run that it was told of.
type generationKeeper struct {
	rememberedMembers
	generation atomic.Uint64
}

func (k *generationKeeper) SetLastRun(_ string, generation uint64, _, _ bool) {
	k.generation.Store(generation)
}

// Otherwise the goodbye or the forget of an earlier run would count for this one.
func TestGossipLearnsEachGenerationOfALiveNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := new(generationKeeper)
		r := New(Options{ID: id(1), Generation: 1}, members)
		runUntilCleanup(t, r)
		synctest.Wait()
		topic := liveEntry(1, key(kindTopic, "t"))
		for i, chunk := range [][]byte{deltaChunk(id(2), 1, 0, 1, topic), snapshotChunk(id(2), 2, 1, topic)} {
			_, err := r.Merge(chunk)
			succeed(t, err)
			generation := uint64(i + 1)
			if time.Sleep(time.Second); members.generation.Load() != generation {
				t.Errorf("gossip knows generation %d, want %d", members.generation.Load(), generation)
			}
		}
	})
}
