package registry

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func identifyNsqd(r *Registry, address string) *RegisteredNsqd {
	return r.Lookups.Identify(Producer{RemoteAddress: address + ":9999", BroadcastAddress: address, TCPPort: 1, HTTPPort: 2, Version: "x"})
}

// TestLookupsFollowRegisteredNsqds checks what lookups list after various commands of stock nsqds.
func TestLookupsFollowRegisteredNsqds(t *testing.T) {
	cases := map[string]struct {
		play func(r *Registry, a, b *RegisteredNsqd)
		want string // of topic t
	}{
		"a topic without channels":      {func(_ *Registry, a, _ *RegisteredNsqd) { a.Register("t", "") }, " | a"},
		"a channel registers its topic": {func(_ *Registry, a, _ *RegisteredNsqd) { a.Register("t", "c") }, "c | a"},
		"two hold a topic":              {func(_ *Registry, a, b *RegisteredNsqd) { a.Register("t", "c"); b.Register("t", "d") }, "c,d | a,b"},
		"leaving a channel leaves its name and the topic": {func(_ *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c")
			a.Unregister("t", "c")
		}, "c | a"},
		"leaving a topic leaves all names": {func(_ *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c")
			a.Unregister("t", "")
		}, "c | "},
		"a disconnect leaves all names": {func(_ *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c#ephemeral")
			a.Disconnect()
		}, "c#ephemeral | "},
		"leaving an unknown topic": {func(_ *Registry, a, _ *RegisteredNsqd) {
			a.Unregister("t", "")
			a.Unregister("t", "c")
		}, "unknown"},
		"the last to leave takes an ephemeral channel's name": {func(_ *Registry, a, b *RegisteredNsqd) {
			a.Register("t", "e#ephemeral")
			b.Register("t", "e#ephemeral")
			a.Unregister("t", "e#ephemeral")
			b.Unregister("t", "e#ephemeral")
		}, " | a,b"},
		"a holder keeps an ephemeral channel's name": {func(_ *Registry, a, b *RegisteredNsqd) {
			a.Register("t", "e#ephemeral")
			b.Register("t", "e#ephemeral")
			a.Unregister("t", "e#ephemeral")
		}, "e#ephemeral | a,b"},
		"a tombstone hides one producer": {func(r *Registry, a, b *RegisteredNsqd) {
			a.Register("t", "c")
			b.Register("t", "c")
			r.Lookups.TombstoneProducer("t", "a:2")
		}, "c | b"},
		"registering again keeps the tombstone": {func(r *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c")
			r.Lookups.TombstoneProducer("t", "a:2")
			a.Register("t", "c")
			a.Register("t", "d")
			a.Ping()
		}, "c,d | "},
		"leaving and registering gives a fresh entry": {func(r *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "")
			r.Lookups.TombstoneProducer("t", "a:2")
			a.Unregister("t", "")
			a.Register("t", "")
		}, " | a"},
		"a tombstone for another port": {func(r *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "")
			r.Lookups.TombstoneProducer("t", "a:1")
		}, " | a"},
		"a delete takes producers and names": {func(r *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c")
			deleteTopic(r, "t")
			a.Ping()
		}, "unknown"},
		"registering after a delete brings it back": {func(r *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c")
			deleteTopic(r, "t")
			a.Register("t", "d")
		}, "d | a"},
		"a channel's delete leaves the topic": {func(r *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c")
			a.Register("t", "d")
			deleteChannel(r, "t", "c")
		}, "d | a"},
		"a star is no wildcard": {func(r *Registry, a, _ *RegisteredNsqd) {
			a.Register("t", "c")
			deleteTopic(r, "*")
			r.Lookups.TombstoneProducer("*", "a:2")
		}, "c | a"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			r := New(Options{ID: id(1)}, nil)
			c.play(r, identifyNsqd(r, "a"), identifyNsqd(r, "b"))
			wantLookup(t, r, "t", c.want)
			far := newTest(2)
			pull(t, far, r)
			wantLookup(t, far, "t", c.want)
		})
	}
}

func TestEphemeralTopicGoesWithItsChannels(t *testing.T) {
	r := New(Options{ID: id(1)}, nil)
	a := identifyNsqd(r, "a")
	a.Register("t#ephemeral", "c")
	a.Unregister("t#ephemeral", "")
	wantLookup(t, r, "t#ephemeral", "unknown")
}

func TestDisconnectedNsqdIsIgnored(t *testing.T) {
	r := New(Options{ID: id(1)}, nil)
	a := identifyNsqd(r, "a")
	a.Disconnect()
	a.Register("t", "c")
	a.Ping()
	a.Disconnect()
	wantLookup(t, r, "t", "unknown")
	if len(r.Lookups.nsqds) != 0 || len(r.index.sources) != 0 {
		t.Errorf("left: %v, %v", r.Lookups.nsqds, r.index.sources)
	}
}

func TestTombstoneAcceptsIPv6WithOrWithoutBrackets(t *testing.T) {
	for _, node := range []string{"fd00::1:2", "[fd00::1]:2"} {
		r := New(Options{ID: id(1)}, nil)
		identifyNsqd(r, "fd00::1").Register("t", "")
		r.Lookups.TombstoneProducer("t", node)
		wantLookup(t, r, "t", " | ")
		if nodes := string(r.Lookups.View().NodesJSON()); !strings.Contains(nodes, `"tombstones":[true],"topics":["t"]`) {
			t.Errorf("%s: %s", node, nodes)
		}
	}
}

// runUntilCleanup runs a registry in a bubble until the test ends.
func runUntilCleanup(t *testing.T, r *Registry) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestTombstoneExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, far := newTest(1), newTest(2)
		runUntilCleanup(t, r)
		runUntilCleanup(t, far)
		r.SetTopic("t", with())
		r.Lookups.TombstoneProducer("t", "10.0.0.1:4151")
		pull(t, far, r)
		time.Sleep(30 * time.Second)
		r.Lookups.TombstoneProducer("t", "10.0.0.1:4151") // restarts the lifetime; the other node does not receive this
		wantLookup(t, r, "t", " | ")
		wantLookup(t, far, "t", " | ")
		time.Sleep(15*time.Second + time.Millisecond)
		wantLookup(t, r, "t", " | ")
		wantLookup(t, far, "t", " | 10.0.0.1")
		time.Sleep(30 * time.Second)
		wantLookup(t, r, "t", " | 10.0.0.1")
	})
}

func TestSilentNsqdIsHidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTest(1)
		runUntilCleanup(t, r)
		a := identifyNsqd(r, "a")
		a.Register("t", "c")
		time.Sleep(4 * time.Minute)
		a.Ping()
		time.Sleep(4 * time.Minute)
		a.Register("t", "d") // no sign of life
		time.Sleep(time.Minute)
		wantLookup(t, r, "t", "c,d | a")
		time.Sleep(time.Millisecond)
		wantLookup(t, r, "t", "c,d | ")
		if got := len(r.Lookups.View().Nodes()); got != 1 {
			t.Errorf("got %d nodes, want 1", got)
		}
		a.Ping()
		wantLookup(t, r, "t", "c,d | a")
	})
}

func TestRegistrations(t *testing.T) {
	r := New(Options{ID: id(1)}, nil)
	a := identifyNsqd(r, "a")
	a.Register("t", "c")
	a.Register("u", "")
	createTopic(r, "nobody")
	r.Lookups.TombstoneProducer("t", "a:2")
	all := r.Lookups.Registrations()
	if len(all) != 4 || len(all["client::"]) != 1 || len(all["topic:u:"]) != 1 || len(all["channel:t:c"]) != 1 {
		t.Fatalf("registrations are %v", all)
	}
	reg := all["topic:t:"][0]
	if !reg.Tombstoned || time.Since(time.Unix(0, reg.TombstonedAt)) > time.Minute || reg.ID != "a:9999" || time.Since(time.Unix(0, reg.LastUpdate)) > time.Minute {
		t.Errorf("registration is %+v", reg)
	}
}

func TestEachProducerIsListedOnce(t *testing.T) {
	a, b := newTest(1), newTest(2)
	wantNodes := func(want string) {
		t.Helper()
		pull(t, a, b)
		pull(t, b, a)
		for _, r := range []*Registry{a, b} {
			got := ""
			for _, n := range r.Lookups.View().Nodes() {
				got += fmt.Sprintf("%s%v ", n.BroadcastAddress, n.Topics)
			}
			if got != want {
				t.Errorf("nodes are %q, want %q", got, want)
			}
		}
	}
	a.SetTopic("t", with())
	for _, r := range []*Registry{a, b} { // a node that has kept its --lookupd-tcp-address
		r.Lookups.Identify(a.own.node.Producer()).Register("t", "")
	}
	atA, atB := identifyNsqd(a, "stock"), identifyNsqd(b, "stock")
	atA.Register("t", "")
	atB.Register("t", "")
	atB.Register("u", "")
	wantNodes("10.0.0.1[t] 10.0.0.2[] stock[t u] ")
	wantLookup(t, b, "t", " | 10.0.0.1,stock")
	if got := b.Lookups.View().Topic("t").Nodes(); len(got) != 1 {
		t.Errorf("the nodes of the topic are %v", got)
	}

	a.SetDraining(true)
	a.Lookups.TombstoneProducer("u", "stock:2")
	if got := string(a.Lookups.View().PublishJSON("u")); strings.Contains(got, "10.0.0.1") || strings.Contains(got, "stock") {
		t.Errorf("a second registration shows a draining or tombstoned producer: %s", got)
	}
	atA.Disconnect()
	wantNodes("10.0.0.1[t] 10.0.0.2[] stock[t u] ")
}

func TestANodeIsTombstonedWithOrWithoutTheTopic(t *testing.T) {
	r := newTest(1)
	r.Lookups.TombstoneProducer("t", "10.0.0.1:4151")
	wantLookup(t, r, "t", "unknown")
	r.SetTopic("t", with())
	wantLookup(t, r, "t", " | 10.0.0.1")
	if !r.Lookups.Tombstoned("t") {
		t.Error("a delete would now be taken for one of the whole mesh")
	}
	r.Lookups.UntombstoneProducer("t", "10.0.0.1:4151")
	if r.Lookups.Tombstoned("t") {
		t.Error("the tombstone cannot be removed")
	}
}

func TestAMemberThatHasRegisteredLeavesTheLookupsWithItsDeath(t *testing.T) {
	for _, registersFirst := range []bool{false, true} {
		r, member := newTest(0), newTest(1)
		member.SetTopic("t", with())
		register := func(owner string) {
			r.Lookups.IdentifyMember(member.own.node.Producer(), owner).Register("t", "")
		}
		if registersFirst {
			register(member.ID())
			wantLookup(t, r, "t", " | 10.0.0.1") // it may be of another mesh
			pull(t, r, member)
		} else {
			pull(t, r, member)
			register(member.ID())
		}
		wantLookup(t, r, "t", " | 10.0.0.1")

		r.members.(*fakeMembership).setDead(member.ID(), true)
		r.MembersChanged()
		r.tick()
		wantLookup(t, r, "t", " | ")

		register(member.ID()) // it has moved to another mesh
		wantLookup(t, r, "t", " | 10.0.0.1")
	}
}
