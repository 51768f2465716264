package registry

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestEchoOfADeleteHasItsStampAndExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		author, lagging, late := newBare(t, 1), newBare(t, 2), newBare(t, 3)
		del := Intent{Kind: Delete, Topic: "t"}
		proposal := author.Proposal(del)
		if author.Echo(del) {
			t.Error("an uncommitted delete is echoed")
		}
		author.Catalog().Apply(propose(author, Create, "other", "", false), proposal) // which raises its stamp
		author.Echo(del)
		pull(t, lagging, author)
		want, _ := author.Deleted("t", "")
		if got, _ := lagging.Deleted("t", ""); got.Stamp != want.Stamp || !lagging.RecentlyDeleted("t") {
			t.Errorf("the lagging node has %v, want %v as a recent delete", got, want)
		}
		time.Sleep(echoLife)
		pull(t, late, lagging)
		if got := late.IntentsOf("t"); len(got) > 0 {
			t.Errorf("the expired echo %v is in force", got)
		}
	})
}

func TestEarlierChangeDoesNotPassForACommit(t *testing.T) {
	r := newBare(t, 1)
	resume, pause := propose(r, Pause, "t", "", false), propose(r, Pause, "t", "", true)
	r.Catalog().Apply(pause)
	if r.Committed(pause) == nil {
		t.Error("the committed pause is not found")
	}
	for name, proposal := range map[string][]byte{
		"a resume": resume, "a later pause": propose(r, Pause, "t", "", true), "an empty command": nil,
		"another node's pause": propose(newBare(t, 2), Pause, "t", "", true),
	} {
		if r.Committed(proposal) != nil {
			t.Errorf("%s counts as committed", name)
		}
	}
}

func TestEchoCatalogPassesOnCreatesAndPauses(t *testing.T) {
	r, newcomer := newBare(t, 1), newBare(t, 2)
	r.Catalog().Apply(propose(r, Create, "t", "c", false), propose(r, Pause, "t", "c", true),
		propose(r, Create, "gone", "", false), propose(r, Delete, "gone", "", false))
	r.EchoCatalog()
	pull(t, newcomer, r)
	if !newcomer.Known("t", "c") || !newcomer.Paused("t", "c") || len(newcomer.IntentsOf("gone")) > 0 {
		t.Errorf("the new node has %v and %v, want only a paused channel", newcomer.IntentsOf("t"), newcomer.IntentsOf("gone"))
	}
}

func TestEchoCatalogPassesOnADeleteThatANodeHasMissed(t *testing.T) {
	r, away, newcomer := newBare(t, 1), newBare(t, 2), newBare(t, 3)
	create := propose(away, Create, "t", "c", false)
	away.Catalog().Apply(create)
	away.Echo(Intent{Kind: Create, Topic: "t", Channel: "c"})
	pull(t, r, away)
	r.Catalog().Apply(create, propose(r, Delete, "t", "", false))
	r.EchoCatalog()
	pull(t, newcomer, r)
	if newcomer.Known("t", "") || newcomer.RecentlyDeleted("t") {
		t.Errorf("the new node has %v, want a delete that is not recent", newcomer.IntentsOf("t"))
	}
}
