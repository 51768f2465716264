package registry

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// lag is two nodes whose catalogs have the channels t/c and t/d. Only the author's gets further commands.
type lag struct {
	t               *testing.T
	author, lagging *Registry
}

func newLag(t *testing.T) lag {
	l := lag{t, newBare(t, 1), newBare(t, 2)}
	for _, channel := range []string{"c", "d"} {
		create := propose(l.author, Create, "t", channel, false)
		l.author.Intents.Catalog().Apply(create)
		l.lagging.Intents.Catalog().Apply(create)
	}
	return l
}

// deleteBriefly commits a delete, lets the lagging node see its echo come and go, and returns the command.
func (l lag) deleteBriefly(channel string) []byte {
	cmd := propose(l.author, Delete, "t", channel, false)
	l.author.Intents.Catalog().Apply(cmd)
	l.author.Intents.Echo(Intent{Kind: Delete, Topic: "t", Channel: channel})
	pull(l.t, l.lagging, l.author)
	l.author.Intents.EchoOfDelete("t", channel)()
	pull(l.t, l.lagging, l.author)
	return cmd
}

func (l lag) wantKnown(channel string, want bool) {
	l.t.Helper()
	if got := l.lagging.Lookups.Known("t", channel); got != want {
		l.t.Errorf("the lagging node knows channel %s: %v, want %v", channel, got, want)
	}
}

func TestDeleteStaysInForceUntilTheCatalogHasIt(t *testing.T) {
	for _, deleted := range []string{"c", ""} {
		l := newLag(t)
		earlier, again := l.deleteBriefly(deleted), propose(l.author, Create, "t", "c", false)
		l.author.Intents.Catalog().Apply(again)
		cmd := l.deleteBriefly(deleted)
		l.lagging.Intents.Catalog().Apply(earlier, again)
		l.wantKnown("c", false)
		newcomer := newBare(t, 3)
		if pull(t, newcomer, l.lagging); len(newcomer.Intents.IntentsOf("t")) > 0 {
			t.Errorf("the lagging node gossips %v", newcomer.Intents.IntentsOf("t"))
		}
		l.lagging.Intents.Catalog().Apply(cmd)
		l.wantKnown("c", false)
		if n := len(l.lagging.Intents.ahead.entries) + len(l.author.Intents.ahead.entries); n > 0 {
			t.Errorf("%d deletes are kept beside catalogs that have them", n)
		}
	}
}

func TestKeptDeleteCanBeEchoedAgain(t *testing.T) {
	l := newLag(t)
	l.deleteBriefly("c")
	if !l.lagging.Intents.Echo(Intent{Kind: Delete, Topic: "t", Channel: "c"}) {
		t.Error("a delete that no other node can see counts as gossiped")
	}
}

func TestKeptDeleteEndsWithItsHistory(t *testing.T) {
	for name, replace := range map[string]func(*Registry) error{
		"another mesh": func(r *Registry) error { return r.JoinMesh(0, false) },
		"a recovered catalog": func(r *Registry) error {
			var older bytes.Buffer
			return errors.Join(r.Intents.Catalog().Snapshot()(&older), r.Intents.Catalog().Restore(&older))
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLag(t)
			l.deleteBriefly("c")
			if err := replace(l.lagging); err != nil {
				t.Fatal(err)
			}
			l.wantKnown("c", true)
		})
	}
}

func TestKeptDeleteEndsIfACurrentCatalogLacksIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLag(t)
		var isCurrent atomic.Bool
		go l.lagging.Intents.Catalog().DropStrayDeletes(t.Context(), func(context.Context) bool {
			if !isCurrent.Swap(false) {
				return true
			}
			l.deleteBriefly("d") // the answer does not cover this one
			return false
		})
		l.deleteBriefly("c")
		time.Sleep(10 * echoLife)
		l.wantKnown("c", false)
		isCurrent.Store(true)
		time.Sleep(3 * aheadReview)
		l.wantKnown("c", true)
		l.wantKnown("d", false)
	})
}

func TestLaterKeptDeleteOutlastsAnEarlierOneOfItsQueue(t *testing.T) {
	l := newLag(t)
	earlier := l.author.Intents.Committed(l.deleteBriefly("c"))
	reviewed := maps.Clone(l.lagging.Intents.ahead.entries)
	l.deleteBriefly("c")
	want, _ := l.author.Intents.Deleted("t", "c")

	straggler := newBare(t, 3)
	straggler.Intents.EchoCommitted(earlier)
	pull(t, l.lagging, straggler)
	l.lagging.mu.Lock()
	l.lagging.Intents.dropAllAhead(reviewed)
	l.lagging.commitAndUnlock()
	if got, _ := l.lagging.Intents.Deleted("t", "c"); got.Stamp != want.Stamp {
		t.Errorf("the lagging node has %v, want %v", got, want)
	}
}

func TestNodeKeepsNoMoreDeletesThanACatalog(t *testing.T) {
	l := newLag(t)
	for i := range maxCatalogDeletes {
		l.lagging.Intents.ahead.entries[strconv.Itoa(i)] = entry{}
	}
	if l.deleteBriefly("c"); len(l.lagging.Intents.ahead.entries) > maxCatalogDeletes {
		t.Errorf("it keeps %d", len(l.lagging.Intents.ahead.entries))
	}
}

func TestCatalogThatHasCaughtUpIsNotReviewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLag(t)
		go l.lagging.Intents.Catalog().DropStrayDeletes(t.Context(), func(context.Context) bool {
			t.Error("the leader is asked")
			return false
		})
		l.lagging.Intents.Catalog().Apply(l.deleteBriefly("c"))
		time.Sleep(2 * aheadReview)
	})
}
