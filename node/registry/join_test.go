package registry

import "testing"

func join(t *testing.T, r *Registry, counter uint64, founder bool) {
	t.Helper()
	if err := r.JoinMesh(counter, founder); err != nil {
		t.Fatal(err)
	}
	r.SetMesh(7)
}

func TestJoinOutranksAMeshThatIsAheadOfTheClockAndSurvivesACrash(t *testing.T) {
	mesh := newTest(5)
	mesh.counter = 1 << 50
	createTopic(mesh, "mine")
	deleted := deleteTopic(mesh, "mine")

	dir := t.TempDir()
	r := reopened(t, dir)
	r.SetTopic("mine", with("c"))
	createTopic(r, "theirs")
	deleteTopic(r, "theirs")
	join(t, r, mesh.Counter(), false)

	r = reopened(t, dir)
	created, _ := r.Created("mine", "c")
	if created.Less(deleted) || r.JoinedAt() != created.Counter || len(r.Intents.IntentsOf("theirs")) > 0 {
		t.Errorf("its channel has the stamp %v, it joined at %d, and it brings %v", created, r.JoinedAt(), r.Intents.IntentsOf("theirs"))
	}
}

func TestPausesAndPoliciesOfTheFounderWin(t *testing.T) {
	founder, newcomer := newTest(0), newTest(1)
	founder.Policies.Set("both", "founder")
	founder.Policies.Set("removed", "founder")
	pauseTopic(founder, "first", true)
	founder.Intents.Catalog().Apply(propose(founder, Pause, "agreed", "", true))
	newcomer.counter = 100
	newcomer.Policies.Set("both", "newcomer")
	newcomer.Policies.Set("own", "newcomer")
	newcomer.Policies.Set("removed", "")
	pauseTopic(newcomer, "first", false)
	pauseTopic(newcomer, "second", true)
	join(t, founder, newcomer.Counter(), true)
	join(t, newcomer, founder.Counter(), false)
	exchange(t, founder, newcomer)
	for _, r := range []*Registry{founder, newcomer} {
		wantPolicies(t, r, map[string]string{"both": "founder", "removed": "founder", "own": "newcomer"})
		if !r.Intents.Paused("first", "") || !r.Intents.Paused("agreed", "") || r.Intents.Paused("second", "") {
			t.Errorf("got %v and %v", r.Intents.IntentsOf("first"), r.Intents.IntentsOf("second"))
		}
	}
}

func TestJoiningNodePassesOnNoDeleteOfItsFormerMesh(t *testing.T) {
	mesh, joining, behind := newTest(0), newTest(1), newTest(2)
	createTopic(behind, "orders")
	deleteTopic(behind, "orders")
	exchange(t, joining, behind)
	join(t, joining, mesh.Counter(), false)
	exchange(t, mesh, joining)
	if got := append(mesh.Intents.IntentsOf("orders"), joining.Intents.IntentsOf("orders")...); len(got) > 0 || mesh.Hash() != joining.Hash() {
		t.Errorf("got the intents %v, and the hashes %x and %x", got, mesh.Hash(), joining.Hash())
	}
	join(t, behind, joining.Counter(), false)
	exchange(t, joining, behind)
	if joining.Hash() != behind.Hash() {
		t.Error("the document does not return when its owner joins")
	}
}

func TestOnlyDeletesThatNameNoMeshPreventAJoin(t *testing.T) {
	r := newTest(0)
	r.Intents.Catalog().Apply(propose(r, Create, "orders", "", false), propose(r, Delete, "orders", "", false))
	if err := r.CheckJoin(); err != nil {
		t.Fatal(err)
	}
	old := Intent{Kind: Delete, Topic: "orders", Stamp: Stamp{9, r.ID()}}
	r.Intents.Catalog().Apply(appendCatalogEntry([]byte{catalogVersion}, old.key(), old.value()))
	if r.CheckJoin() == nil {
		t.Error("it may bring a delete that counts in every mesh")
	}
}

func TestDeleteOutlivesTheRestoreOfItsNode(t *testing.T) {
	deleter, other := newTest(0), newTest(1)
	createChannel(deleter, "orders", "retired")
	deleteChannel(deleter, "orders", "retired")
	pull(t, other, deleter)
	restored := New(Options{ID: deleter.ID(), Generation: deleter.own.generation + 1}, nil)
	createChannel(restored, "orders", "retired")
	pull(t, other, restored)
	pull(t, restored, other)
	if other.Lookups.Known("orders", "retired") || restored.Lookups.Known("orders", "retired") {
		t.Error("the channel is back")
	}
}
