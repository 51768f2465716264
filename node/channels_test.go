package node

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// relayingPair returns two nodes that relay. No call of one reaches the other, as if that were busy or hung.
func relayingPair(t *testing.T) (a, b *testNode) {
	a, b = newNode(t, 1), newNode(t, 2)
	for i, n := range []*testNode{a, b} {
		n.registry.SetNode(registry.Node{Name: fmt.Sprint(i), BroadcastAddress: "127.0.0.1", TCPPort: 1 + i, Relays: true})
	}
	return a, b
}

// visit subscribes to a channel of topic t and leaves at once.
func (n *testNode) visit(t *testing.T, channel string, terms queue.Terms) {
	t.Helper()
	s, err := n.channel(t, "t", channel).Subscribe(nopConsumer{}, terms)
	noError(t, err)
	s.Close()
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantChannels lets gossip and the loops of two nodes come to rest, and checks the channels that topic t has on the second.
func wantChannels(t *testing.T, a, b *testNode, want ...string) {
	t.Helper()
	synctest.Wait()
	syncRegistries(t, a, b)
	time.Sleep(2 * time.Second) // two retries
	if got := b.channels("t"); !slices.Equal(got, want) {
		t.Errorf("got channels %q, want %q", got, want)
	}
}

func TestANodeThatMissedTheNewsGetsTheWantedChannels(t *testing.T) {
	for _, durability := range []string{"memory", "fsync"} {
		synctest.Test(t, func(t *testing.T) {
			a, b := relayingPair(t)
			b.configure(policy.Policy{"durability": durability})
			b.put(t, "t", "x", "y")
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "created"))
			a.visit(t, "consumed", queue.Terms{})
			a.visit(t, "forwarded", queue.Terms{NoRelay: true})
			a.visit(t, "relayed", queue.Terms{Remote: true})
			a.channel(t, "t", "unused")
			wantChannels(t, a, b, "consumed", "created")
			if got, want := b.contents(), []string{"t:consumed 2+0", "t:created 2+0"}; !slices.Equal(got, want) {
				t.Errorf("%s: the messages that waited in the topic are in %q, want %q", durability, got, want)
			}
			noError(t, a.DeleteChannel(t.Context(), "t", "consumed"))
			wantChannels(t, a, b, "created")
		})
	}
}

func TestAConsumedChannelSpreadsOnlyWithTheRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := relayingPair(t)
		without := newNode(t, 3)
		b.configure(policy.Policy{"relay": "false"})
		b.put(t, "t")
		without.visit(t, "own", queue.Terms{})
		a.visit(t, "c", queue.Terms{})
		wantChannels(t, a, without, "own")
		wantChannels(t, a, b)
		b.configure(policy.Policy{"relay": "true"})
		wantChannels(t, a, b, "c")
	})
}

func TestAChannelThatIsDeletedOnOneNodeStaysAwayUntilItIsAskedFor(t *testing.T) {
	for name, ask := range map[string]func(t *testing.T, a, b *testNode){
		"a create that is missed": func(t *testing.T, a, _ *testNode) {
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "c"))
		},
		"a repeated create": func(t *testing.T, a, b *testNode) {
			a.neighbour.set(b)
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "c"))
			noError(t, b.DeleteChannel(Alone(t.Context()), "t", "c"))
			wantChannels(t, a, b)
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "c"))
		},
		"a repeated create that is missed": func(t *testing.T, a, b *testNode) {
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "c"))
			wantChannels(t, a, b, "c")
			noError(t, b.DeleteChannel(Alone(t.Context()), "t", "c"))
			wantChannels(t, a, b)
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "c"))
		},
		"a repeated create at a node that has missed the delete": func(t *testing.T, a, b *testNode) {
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "c"))
			wantChannels(t, a, b, "c")
			wantChannels(t, b, a, "c")
			a.silent.set(errors.New("cut off"))
			noError(t, b.DeleteChannel(Alone(t.Context()), "t", "c"))
			noError(t, a.Lookup().CreateChannel(t.Context(), "t", "c"))
		},
		"a consumer of another node": func(t *testing.T, _, b *testNode) {
			_, err := b.intents.Channels.ForRelay("t", "c")
			noError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := relayingPair(t)
				b.put(t, "t")
				a.visit(t, "c", queue.Terms{})
				wantChannels(t, a, b, "c")
				noError(t, b.DeleteChannel(Alone(t.Context()), "t", "c"))
				wantChannels(t, a, b)
				ask(t, a, b)
				wantChannels(t, a, b, "c")
			})
		})
	}
}

func TestATopicThatBeganWithoutTheMeshGetsAllChannelsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, late := relayingPair(t)
		a.channel(t, "t", "archive")
		a.channel(t, "t", "count")
		late.MatchChannels() // it has given up on its seeds
		late.put(t, "t", "x")
		time.Sleep(time.Minute)
		wantChannels(t, a, late, "archive", "count")
		if got, want := late.contents(), []string{"t:archive 1+0", "t:count 1+0"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		a.channel(t, "t", "only-there")
		wantChannels(t, a, late, "archive", "count")
	})
}

func TestTheFirstChannelToArriveDoesNotTakeTheBacklogFromTheOthers(t *testing.T) {
	for name, arrive := range map[string]func(t *testing.T, b *testNode){
		"by the relay": func(t *testing.T, b *testNode) {
			_, err := b.intents.Channels.ForRelay("t", "first")
			noError(t, err)
		},
		"ephemeral": func(t *testing.T, b *testNode) {
			_, err := b.intents.Channels.ForRelay("t", "first#ephemeral")
			noError(t, err)
		},
		"by gossip": func(t *testing.T, b *testNode) {
			third := newNode(t, 3)
			noError(t, third.Lookup().CreateChannel(t.Context(), "t", "first"))
			syncRegistries(t, third, b)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := relayingPair(t)
				noError(t, a.Lookup().CreateChannel(t.Context(), "t", "missed"))
				b.put(t, "t", "x", "y")
				synctest.Wait()
				b.neighbour.set(a)
				arrive(t, b)
				synctest.Wait()
				syncRegistries(t, a, b)
				synctest.Wait()
				if got := b.contents(); !slices.Contains(got, "t:missed 2+0") {
					t.Errorf("the two messages are in %q", got)
				}
			})
		})
	}
}
