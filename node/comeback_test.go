package node

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// pairWithChannels returns two nodes that call each other, and have some channels of topic t.
func pairWithChannels(t *testing.T, p policy.Policy, channels ...string) (a, b *testNode) {
	a, b = relayingPair(t)
	a.neighbour.set(b)
	b.neighbour.set(a)
	for _, n := range []*testNode{a, b} {
		n.configure(p)
		for _, channel := range channels {
			n.channel(t, "t", channel)
		}
	}
	wantChannels(t, a, b, channels...)
	return a, b
}

func (n *testNode) deleteAlone(t *testing.T, channel string) {
	t.Helper()
	noError(t, n.DeleteChannel(Alone(t.Context()), "t", channel))
}

func TestAChannelThatLivesOnOtherNodesMissesNoLaterMessage(t *testing.T) {
	batch := func() []message.Message { return []message.Message{{Body: "later"}} }
	for name, arrive := range map[string]func(n *testNode) error{
		"published": func(n *testNode) error { return n.publish("later") },
		"pipelined": func(n *testNode) (err error) {
			var g queue.PutGroup
			if !n.StartPublish(&g, n.broker.FindTopic("t"), batch(), func(failed error) { err = failed }) {
				return n.publish("later")
			}
			g.Wait()
			return err
		},
		"moved":     func(n *testNode) error { return n.republish(queue.Again{Topic: "t", Messages: batch()}) },
		"forwarded": func(n *testNode) error { return n.receiveForwarded(transfer.Batch{Topic: "t", Messages: batch()}).Err },
		"drained": func(n *testNode) error {
			messages := batch()
			n.broker.Number(messages)
			return n.receiveMoved(transfer.Batch{Topic: "t", Messages: messages, Drained: true}).Err
		},
	} {
		for _, durability := range []string{"memory", "fsync"} {
			t.Run(name+"/"+durability, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a, b := pairWithChannels(t, policy.Policy{"durability": durability}, "c", "d")
					a.put(t, "t", "stays")
					b.put(t, "t", "goes")
					b.deleteAlone(t, "c")
					noError(t, arrive(b))
					synctest.Wait()
					if got, want := append(a.contents(), b.contents()...), []string{"t:c 1+0", "t:d 1+0", "t:c 1+0", "t:d 2+0"}; !slices.Equal(got, want) {
						t.Errorf("the nodes have %q, want %q", got, want)
					}
				})
			})
		}
	}
}

func TestADeletedChannelStaysAwayWithoutTheRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pairWithChannels(t, policy.Policy{"relay": "false"}, "c", "d")
		b.deleteAlone(t, "c")
		b.put(t, "t", "x")
		wantChannels(t, a, b, "d")
	})
}

func TestDeletingAChannelNodeByNode(t *testing.T) {
	publish := func(t *testing.T, first, _ *testNode) { first.put(t, "t", "x") }
	for name, c := range map[string]struct {
		channels string
		between  func(t *testing.T, first, last *testNode)
		survives bool
	}{
		"slowly on a quiet topic": {"cd", func(*testing.T, *testNode, *testNode) { time.Sleep(time.Hour) }, false},
		"quickly on a busy topic": {"cd", publish, false},
		"while a journal of another node reports it": {"cd", func(_ *testing.T, first, _ *testNode) {
			first.intents.Missing.Copy("t", "c")
		}, false},
		"spares a copy that a consumer on another node has asked for": {"cd", func(t *testing.T, first, last *testNode) {
			subscribe(t, last.channel(t, "t", "c"))
			_, err := first.intents.Channels.ForRelay("t", "c")
			noError(t, err)
		}, true},
		"spares messages that a drain has brought since": {"cd", func(t *testing.T, first, _ *testNode) {
			noError(t, first.intents.Channels.Need(first.broker.FindTopic("t"), "c"))
		}, true},
		"spares a backlog that has built up since": {"cd", func(t *testing.T, first, last *testNode) {
			publish(t, first, last)
			time.Sleep(time.Minute)
		}, true},
		"spares messages that no other channel has": {"c", publish, true},
		"spares a channel that was created again": {"cd", func(t *testing.T, first, _ *testNode) {
			first.channel(t, "t", "c")
		}, true},
		"spares a channel that has got a consumer": {"cd", func(t *testing.T, first, last *testNode) {
			publish(t, first, last)
			subscribe(t, first.channel(t, "t", "c"))
		}, true},
		"spares a channel whose new consumer has left again": {"cd", func(t *testing.T, first, last *testNode) {
			publish(t, first, last)
			first.visit(t, "c", queue.Terms{})
		}, true},
		"spares it while a node is silent": {"cd", func(t *testing.T, first, last *testNode) {
			publish(t, first, last)
			third := newNode(t, 3)
			third.channel(t, "t", "c")
			third.intents.Local.Register("t")
			syncRegistries(t, third, last)
			last.silent.set(errors.New("cut off"))
			last.mesh.hung.set(third.registry.ID())
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first, last := pairWithChannels(t, policy.Policy{"relay": "true"}, strings.Split(c.channels, "")...)
				first.deleteAlone(t, "c")
				c.between(t, first, last)
				last.deleteAlone(t, "c")
				for _, n := range []*testNode{first, last} {
					n.put(t, "t", "later")
					if got := n.channels("t"); slices.Contains(got, "c") != c.survives {
						t.Errorf("node %s has the channels %q", n.registry.ID(), got)
					}
				}
			})
		})
	}
}

func TestAPauseEndsWhenEveryNodeHasDeletedItsChannel(t *testing.T) {
	for name, c := range map[string]struct {
		between func(t *testing.T, first *testNode)
		kept    int64
	}{
		"on a quiet topic":       {func(*testing.T, *testNode) {}, 0},
		"despite a new message":  {func(t *testing.T, first *testNode) { first.put(t, "t", "x") }, 1},
		"despite a new consumer": {func(t *testing.T, first *testNode) { subscribe(t, first.channel(t, "t", "c")) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first, last := pairWithChannels(t, policy.Policy{"relay": "true"}, "c")
				noError(t, first.PauseChannel(t.Context(), "t", "c", true))
				first.deleteAlone(t, "c")
				c.between(t, first)
				if !last.paused("t", "c") {
					t.Error("a delete on another node has ended the pause")
				}
				last.deleteAlone(t, "c")
				if first.channel(t, "t", "c").Paused() || last.channel(t, "t", "c").Paused() {
					t.Error("the new channel is paused")
				}
				if got := first.channel(t, "t", "c").Depth(); got != c.kept {
					t.Errorf("the new channel has %d messages, want %d", got, c.kept)
				}
			})
		})
	}
}

func TestLastDeleteOfAQuietChannelCannotHitItsNextConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, last := pairWithChannels(t, policy.Policy{"relay": "true"}, "c")
		first.deleteAlone(t, "c")
		last.deleteAlone(t, "c")
		if _, deleted := last.registry.Intents.Deleted("t", "c"); deleted {
			t.Error("local deletes have become one for the whole mesh")
		}
	})
}

func TestLastDeleteKeepsThePauseOfANewerChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, last := pairWithChannels(t, policy.Policy{"relay": "true"}, "c")
		first.deleteAlone(t, "c")
		subscribe(t, first.channel(t, "t", "c"))
		noError(t, first.PauseChannel(t.Context(), "t", "c", true))
		last.deleteAlone(t, "c")
		if !first.paused("t", "c") {
			t.Error("the pause has ended")
		}
	})
}

func TestAChannelOfATakenOverJournalGoesOnlyWithTheLastDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "00000000000000aa"
		leader, owner := pairWithChannels(t, policy.Policy{"replicas": "3"}, "c", "d")
		j, err := journal.Open(journal.Options{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
		noError(t, err)
		t.Cleanup(func() { noError(t, j.Close()) })
		noError(t, leader.o.Queues.Journals.AddJournal(id, j, 3, false))
		leader.o.Queues.Journals.PublishTo(map[int]string{3: id})
		leader.put(t, "t", "x")
		leader.deleteAlone(t, "c")
		wantChannels(t, owner, leader, "c", "d")
		owner.deleteAlone(t, "c")
		wantChannels(t, owner, leader, "d")
	})
}
