package node

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/queue"
)

// These tests show that a channel which a node should have misses no message there.

func TestChannelsThatADiskHasRefusedAreCreatedLater(t *testing.T) {
	for _, how := range []string{"created for all", "deleted here alone"} {
		runInBubble(t, how, func(t *testing.T) {
			other, n := pairWithChannels(t, fsynced, "old")
			n.disk.failsWrites.Store(how == "created for all")
			for _, channel := range []string{"a", "b", "gone"} {
				noError(t, other.Lookup().CreateChannel(t.Context(), "t", channel))
				if how == "deleted here alone" {
					n.deleteAlone(t, channel)
				}
			}
			n.disk.failsWrites.Store(true)
			n.wantFailure(t, "channels are missing", ofClients...)
			noError(t, other.DeleteChannel(t.Context(), "t", "gone"))
			time.Sleep(recovery)
			n.disk.failsWrites.Store(false)
			time.Sleep(recovery)
			n.put(t, "t", "x")
			wantDelivered(t, "x", n)
			wantChannels(t, other, n, "a", "b", "old")
		})
	}
}

func TestChannelThatItsNodeCouldNotCreateGetsForwardedMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, fsynced, with("a"), with("a"))
		all[0].disk.failsWrites.Store(true)
		if all[0].broker.FindTopic("t").AddChannels([]string{"b"}) == nil {
			t.Fatal("the channel was created on a failed disk")
		}
		all[0].put(t, "t", "x")
		wantDelivered(t, "x", all[1])
		time.Sleep(recovery)
		all[0].disk.failsWrites.Store(false)
		noError(t, all[0].Lookup().CreateChannel(t.Context(), "t", "c"))
		wantChannels(t, all[1], all[0], "a", "b", "c")
	})
}

func TestEveryEntranceBringsAllLocallyDeletedChannelsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other, n := pairWithChannels(t, fsynced, "a", "b", "c")
		for _, e := range []entrance{published, pipelined, movedByUser, deadLettered, forwardedInGroup} {
			t.Log(e.name)
			n.deleteAlone(t, "a")
			n.deleteAlone(t, "b")
			noError(t, e.send(n, n.batchOf("x", "y")))
			wantDelivered(t, "x y", n)
			syncRegistries(t, other, n)
		}
	})
}

func TestLastDeleteSparesACopyWithAnyMessageThatNoOtherChannelKeeps(t *testing.T) {
	for _, state := range []string{"waiting", "deferred", "in flight"} {
		runInBubble(t, state, func(t *testing.T) {
			first, last := pairWithChannels(t, nil, "c")
			first.channel(t, "t", "tail#ephemeral")
			first.deleteAlone(t, "c")
			if state == "deferred" {
				first.put(t, "t", "x@1m")
			} else {
				first.put(t, "t", "x")
			}
			if state == "in flight" {
				s, err := first.broker.FindTopic("t").FindChannel("c").Subscribe(nopConsumer{}, queue.Terms{NoRelay: true})
				noError(t, err)
				s.SetReady(1)
				take(s)
				s.Close()
			}
			last.deleteAlone(t, "c")
			time.Sleep(time.Minute + time.Second)
			wantInChannel(t, "t", "c", "x", first)
		})
	}
}

func TestRelayTakesNoBacklogFromChannelsThatGossipHasYetToBring(t *testing.T) {
	for _, asked := range []string{"a", "tail#ephemeral"} {
		runInBubble(t, asked, func(t *testing.T) {
			other, n := pairWithoutTopic(t)
			n.put(t, "t", "x", "y")
			other.visit(t, "a", queue.Terms{})
			other.visit(t, "b", queue.Terms{})
			_, err := n.RelayedChannel("t", asked)
			noError(t, err)
			wantDelivered(t, "x y", n)
		})
	}
}

func pairWithoutTopic(t *testing.T) (a, b *testNode) {
	a, b = relayingPair(t)
	link(t, a, b)
	return a, b
}

func TestBacklogsWithoutAChannelGetThoseOfTheMeshAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, other := newNode(t, 1), newNode(t, 2)
		for _, topic := range []string{"t", "u"} {
			n.put(t, topic, "x")
			other.channel(t, topic, "a")
			other.channel(t, topic, "b")
		}
		n = n.restart(t, nil)
		time.Sleep(recovery)
		link(t, n, other)
		time.Sleep(recovery)
		n.wantContents(t, "t:a 1+0", "t:b 1+0", "u:a 1+0", "u:b 1+0")
	})
}

func TestQueuesOfAReplicaAreCreatedWhenGossipBringsTheirNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, nil, with("old"), with("old"))
		leader, follower := all[0], all[1]
		background(t, follower.RunMissing)
		synctest.Wait()
		for _, channel := range []string{"a", "b"} {
			leader.channel(t, "t", channel)
			follower.Appeared("t", channel)
		}
		follower.Appeared("t", "deleted")
		follower.deleteAlone(t, "old")
		time.Sleep(recovery)
		wantChannels(t, leader, follower, "a", "b")
	})
}

func TestChannelOfAReusedTopicGetsTheNextMessageOfAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, other := pairWithChannels(t, nil, "a", "b")
		noError(t, first.DeleteTopic(t.Context(), "t"))
		noError(t, first.CreateTopic(t.Context(), "t"))
		noError(t, first.CreateChannel(t.Context(), "t", "a"))
		noError(t, first.CreateChannel(t.Context(), "t", "b"))
		other.put(t, "t", "x")
		wantDelivered(t, "x", other)
	})
}

func TestNewTopicGetsTheLivingChannelsOfEveryNeighbour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, nil, holder{}, with("gone"), holder{})
		n := all[0]
		noError(t, n.DeleteChannel(t.Context(), "t", "gone")) // the others do not hear of it
		all[1].channel(t, "t", "a")
		all[2].channel(t, "t", "b")
		all[2].channel(t, "t", "c")
		n.neighbour.set(all[1])
		n.mesh.alsoCalls.set(all[2])
		n.put(t, "t", "x")
		n.wantContents(t, "t:a 1+0", "t:b 1+0", "t:c 1+0")
	})
}

func TestGossipBringsChannelsToEveryTopicOnceTheNodeHasJoined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other, n := relayingPair(t)
		topics := []string{"t", "u", "v"}
		for _, topic := range topics {
			n.channel(t, topic, "old")
		}
		for _, channel := range []string{"while-running", "while-joining"} {
			n.broker.SetJoining(channel == "while-joining")
			for _, topic := range topics {
				noError(t, other.Lookup().CreateChannel(t.Context(), topic, channel))
			}
			synctest.Wait()
			syncRegistries(t, other, n)
			synctest.Wait()
			n.broker.SetJoining(false)
			time.Sleep(1500 * time.Millisecond) // one retry
			for _, topic := range topics {
				noError(t, n.intents.Local.Find(topic, channel))
			}
		}
	})
}

func TestChannelOfTheCatalogIsThereWhenItsCreateIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &fakeCatalog{noQuorum: true}
		n := newNode(t, 1, func(o *Options) { o.Catalog = g })
		g.n = n
		n.channel(t, "t", "a")
		ctx := t.Context()
		wantResults(t, []error{n.Lookup().CreateChannel(ctx, "t", "b"), n.intents.ApplyCreate(ctx, "t", "b"), n.intents.Obey(ctx, "t")},
			ErrNoQuorum, ErrNoQuorum, ErrNoQuorum)
		g.noQuorum = false
		noError(t, n.intents.ApplyCreate(ctx, "t", "b"))
		n.put(t, "t", "x")
		wantDelivered(t, "x", n)
	})
}

func TestCreateFailsIfItsChannelWouldGetNoMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := meshOf(t, fsynced, with("a"))[0]
		n.disk.failsWrites.Store(true)
		for _, topic := range []string{"t", "unknown"} {
			_, forRelay := n.RelayedChannel(topic, "c")
			if err := n.CreateChannel(t.Context(), topic, "b"); err == nil || forRelay == nil {
				t.Errorf("topic %s: got %v, and %v for the relay; want failures", topic, err, forRelay)
			}
		}
	})
}

func TestRepeatedCreateReachesASilentNodeThatHasDeletedTheChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, silent := relayingPair(t)
		silent.channel(t, "t", "a")
		noError(t, n.Lookup().CreateChannel(t.Context(), "t", "b"))
		wantChannels(t, n, silent, "a", "b")
		syncRegistries(t, n, silent)
		silent.deleteAlone(t, "b")
		n.silent.set(errors.New("cut off"))
		n.mesh.hung.set(silent.registry.ID())
		noError(t, n.Lookup().CreateChannel(t.Context(), "t", "b"))
		wantChannels(t, n, silent, "a", "b")
	})
}

func TestLastDeleteSparesACopyThatIsNeededBesideOneThatIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := meshOf(t, nil, with("a", "b"), with("a", "b"), with("a", "b"))
		last, needed := all[0], all[2]
		last.neighbour.set(all[1])
		last.mesh.alsoCalls.set(needed)
		noError(t, last.PauseChannel(t.Context(), "t", "a", true))
		for _, n := range all[1:] {
			n.deleteAlone(t, "a")
			n.put(t, "t", "x")
		}
		_, err := needed.channel(t, "t", "a").Subscribe(nopConsumer{}, queue.Terms{NoRelay: true})
		noError(t, err)
		syncRegistries(t, all...)
		last.deleteAlone(t, "a")
		wantDelivered(t, "x", needed)
	})
}
