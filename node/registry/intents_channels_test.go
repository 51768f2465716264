package registry

import (
	"slices"
	"testing"
)

// goDown has a registry notice that another node is dead.
func goDown(r, other *Registry) {
	r.members.(*fakeMembership).setDead(other.ID(), true)
	r.MembersChanged()
	r.tick()
}

// wantBeyond checks what a node without channels is told about the topic t.
func wantBeyond(t *testing.T, r *Registry, want ...MeshChannel) {
	t.Helper()
	if got := r.Intents.ChannelsBeyond("t", nil); !slices.Equal(got, want) {
		t.Errorf("got the channels %+v, want %+v", got, want)
	}
}

func TestDeclinedChannelLivesOnUntilItsLastHolderIsForgotten(t *testing.T) {
	r, holder := newRelaying(1), newRelaying(2)
	holder.SetTopic("t", sharing("c"))
	holder.SetChannels("t", with("c", "e#ephemeral").Channels, nil)
	pull(t, r, holder)
	wantBeyond(t, r, MeshChannel{Name: "c", Shared: true})
	wantNames(t, r.Intents.Grown(), "t")

	r.Intents.SetDeclined("t", "c", true)
	goDown(r, holder)
	wantBeyond(t, r, MeshChannel{Name: "c", Shared: true, Declined: true, LivesOn: true})
	wantNames(t, r.Lookups.Channels("t"), "c")
	forgetNode(holder, r)
	wantBeyond(t, r, MeshChannel{Name: "c", Declined: true})
	wantNames(t, r.Lookups.Channels("t"))

	r.Intents.Grown()
	r.Intents.SetDeclined("t", "c", false)
	wantBeyond(t, r, MeshChannel{Name: "c", Shared: true})
	wantNames(t, r.Intents.Grown(), "t")
}

func TestRenewedCreateOverrulesADecline(t *testing.T) {
	r, other := newTest(1), newTest(2)
	createChannel(r, "t", "c")
	pull(t, other, r)
	other.SetTopic("t", with())
	other.Intents.SetDeclined("t", "c", true)
	pull(t, r, other)
	before := r.Intents.MayBeDeclined("t", "c")
	r.Intents.RenewCreate("t", "c")
	r.Intents.RenewCreate("t", "never-created")
	pull(t, other, r)
	wantBeyond(t, other, MeshChannel{Name: "c", Created: true})
	after := r.Intents.MayBeDeclined("t", "c")
	goDown(r, other)
	if unknown := r.Intents.MayBeDeclined("t", "c"); !before || after || !unknown {
		t.Errorf("MayBeDeclined returns %v, %v and %v, want true, false and true", before, after, unknown)
	}
}

func TestKeptNamesOutliveTheirQueuesButNoDelete(t *testing.T) {
	r := newRelaying(1)
	r.SetTopic("t", sharing("c"))
	r.SetChannels("t", with("d", "gone").Channels, nil)
	r.SetChannels("t", nil, []string{"gone"})
	deleteChannel(r, "t", "d")
	r.KeepNames("t", true)
	r.RemoveTopic("t")
	wantBeyond(t, r, MeshChannel{Name: "c", Shared: true})
}
