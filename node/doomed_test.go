package node

import (
	"errors"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// stall is how long a node of these tests cannot apply the changes that it is told of.
const stall = 20 * time.Second

// pairWithBacklog returns two nodes, of which the second has an old message in some channels of topic t.
func pairWithBacklog(t *testing.T, p policy.Policy, channels ...string) (a, b *testNode) {
	a, b = newNode(t, 1), newNode(t, 2)
	for _, n := range []*testNode{a, b} {
		n.configure(p)
		for _, channel := range channels {
			n.channel(t, "t", channel)
		}
	}
	b.put(t, "t", "old", "older")
	synctest.Wait()
	syncRegistries(t, a, b)
	return a, b
}

// change deletes or creates queues in topic t for the mesh: "-" stands for the topic, "-c" and "+c" for a channel.
func (n *testNode) change(t *testing.T, steps ...string) {
	t.Helper()
	for _, step := range steps {
		switch {
		case step == "-":
			must(t, n.DeleteTopic(t.Context(), "t"))
		case step[0] == '-':
			must(t, n.DeleteChannel(t.Context(), "t", step[1:]))
		default:
			must(t, n.Lookup().CreateChannel(t.Context(), "t", step[1:]))
		}
	}
}

// hearWhileStalled tells n of another node's changes, while an earlier change waits for its disk.
func (n *testNode) hearWhileStalled(t *testing.T, from *testNode) {
	n.intents.Local.Applying.Lock()
	time.AfterFunc(stall, n.intents.Local.Applying.Unlock)
	syncRegistries(t, from, n)
	go func() { _ = n.intents.Obey(t.Context(), "t") }()
	synctest.Wait()
}

func (n *testNode) wantAfterStall(t *testing.T, want ...string) {
	t.Helper()
	time.Sleep(2 * stall)
	if got := n.contents(); !slices.Equal(got, want) {
		t.Errorf("the node has %q, want %q", got, want)
	}
}

func TestPublishersWaitOnlyIfTheDeleteOfAChannelWouldLoseTheirMessages(t *testing.T) {
	for name, c := range map[string]struct {
		channels, steps []string
		waits           bool
		want            []string
	}{
		"the only one":            {[]string{"a"}, []string{"-a"}, true, []string{"t 1"}},
		"all":                     {[]string{"a", "b"}, []string{"-a", "-b"}, true, []string{"t 1"}},
		"the only one is renewed": {[]string{"a"}, []string{"-a", "+a"}, true, []string{"t:a 1+0"}},
		"one of two is renewed":   {[]string{"a", "b"}, []string{"-a", "+a"}, true, []string{"t:a 1+0", "t:b 3+0"}},
		"one of two":              {[]string{"a", "b"}, []string{"-a"}, false, []string{"t:b 3+0"}},
	} {
		for _, durability := range []string{"memory", "disk"} {
			for _, way := range []entrance{published, pipelined, forwardedInGroup} {
				runInBubble(t, name+"/"+durability+"/"+way.name, func(t *testing.T) {
					a, stalled := pairWithBacklog(t, policy.Policy{"durability": durability}, c.channels...)
					a.change(t, c.steps...)
					stalled.hearWhileStalled(t, a)
					began := time.Now()
					must(t, way.send(stalled, []message.Message{{Body: "new"}}))
					if waited := time.Since(began); (waited > 0) != c.waits {
						t.Errorf("the publisher has waited for %v", waited)
					}
					stalled.wantAfterStall(t, c.want...)
				})
			}
		}
	}
}

func TestPublishBesideADeleteVisitsNotAllChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var channels []string
		for i := range 50 {
			channels = append(channels, "c"+strconv.Itoa(i))
		}
		a, stalled := pairWithBacklog(t, nil, channels...)
		for _, channel := range channels {
			a.change(t, "+"+channel)
		}
		a.change(t, "-c7")
		stalled.hearWhileStalled(t, a)
		if n := testing.AllocsPerRun(10, func() { stalled.intents.Doomed.Has("t", "") }); n > 10 {
			t.Errorf("a publish makes %v allocations", n)
		}
		time.Sleep(2 * stall)
	})
}

func TestPublishersWaitForTheSuccessorOfADeletedChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, stalled := pairWithBacklog(t, nil, "a", "b")
		a.change(t, "-a")
		stalled.wantAfterGossip(t, a, "t:b 2+0")
		stalled.intents.Local.Applying.Lock() // as under the removal of the old channel's files
		time.AfterFunc(stall, stalled.intents.Local.Applying.Unlock)
		a.change(t, "+a")
		syncRegistries(t, a, stalled)
		go func() { _ = stalled.intents.ApplyCreate(t.Context(), "t", "a") }()
		synctest.Wait()
		stalled.put(t, "t", "new")
		stalled.wantAfterStall(t, "t:a 1+0", "t:b 3+0")
	})
}

// The registry has forgotten such a topic, but connections still have it.
func TestTopicStaysDoomedWhileItIsBeingDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := pairWithBacklog(t, nil, "a")
		_, err := b.channel(t, "t", "a").Subscribe(slowToClose{}, queue.Terms{})
		must(t, err)
		a.change(t, "-")
		b.hearWhileStalled(t, a)
		time.Sleep(stall + time.Second)
		if !b.intents.Doomed.Has("t", "") {
			t.Error("publishers are not held back")
		}
		b.wantAfterStall(t)
	})
}

// slowToClose is a consumer that holds up the delete of its channel.
type slowToClose struct{ nopConsumer }

func (slowToClose) Close() { time.Sleep(stall) }

func TestRestoreIsRefusedByADoomedTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, stalled := pairWithBacklog(t, onDisk, "a")
		a.change(t, "-")
		stalled.hearWhileStalled(t, a)
		err := stalled.RestoreLog(backup.Batch{Topic: "t"})
		if !errors.Is(err, ErrBeingDeleted) || !errors.Is(err, ErrNotStored) {
			t.Errorf("got %v, want a refusal", err)
		}
		stalled.wantAfterStall(t)
	})
}

func TestCreateDoesNotTakeADoomedQueueForItsOwn(t *testing.T) {
	for _, step := range []string{"-", "-a"} {
		runInBubble(t, step, func(t *testing.T) {
			a, stalled := pairWithBacklog(t, nil, "a")
			a.change(t, step)
			stalled.hearWhileStalled(t, a)
			if step == "-" {
				must(t, stalled.CreateTopic(t.Context(), "t"))
				stalled.wantAfterStall(t)
				must(t, stalled.intents.Local.Find("t", ""))
			} else {
				must(t, stalled.CreateChannel(t.Context(), "t", "a"))
				stalled.wantAfterStall(t)
				must(t, stalled.intents.Local.Find("t", "a"))
			}
		})
	}
}

func TestMovesIntoADoomedQueueAreRefusedUntilItIsGone(t *testing.T) {
	sentBackToA := entrance{"sent back", func(n *testNode, batch []message.Message) error {
		return n.republish(queue.Again{Topic: "t", Channel: "a", Messages: batch})
	}}
	ofAnotherNode := entrance{"from another node", func(n *testNode, batch []message.Message) error {
		n.broker.Number(batch)
		return n.receiveMoved(transfer.Batch{Topic: "t", Messages: batch}).Err
	}}
	for _, way := range []entrance{movedByUser, deadLettered, sentBackToA, ofAnotherNode} {
		for name, steps := range map[string][]string{"topic": {"-", "+a"}, "channel": {"-a", "+a"}} {
			runInBubble(t, way.name+"/"+name, func(t *testing.T) {
				a, stalled := pairWithBacklog(t, nil, "a")
				a.change(t, steps...)
				stalled.hearWhileStalled(t, a)
				if err := way.send(stalled, []message.Message{{Body: "new"}}); !errors.Is(err, ErrBeingDeleted) {
					t.Errorf("got %v, want a refusal", err)
				}
				time.Sleep(stall - 1500*time.Millisecond) // the next try outlasts the stall
				must(t, way.send(stalled, []message.Message{{Body: "new"}}))
				stalled.wantAfterStall(t, "t:a 1+0")
			})
		}
	}
}

func TestSendBackIsRefusedOnlyByItsOwnDoomedChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, stalled := pairWithBacklog(t, nil, "a", "b")
		a.change(t, "-a")
		stalled.hearWhileStalled(t, a)
		sendBack := func(channel string) error {
			return stalled.republish(queue.Again{Topic: "t", Channel: channel, Messages: []message.Message{{Body: "new"}}})
		}
		if err := sendBack("a"); !errors.Is(err, ErrBeingDeleted) {
			t.Errorf("got %v, want a refusal", err)
		}
		must(t, sendBack("b"))
		stalled.wantAfterStall(t, "t:b 3+0")
	})
}

func TestDeleteEndsAlthoughItsQueueIsMovedIntoItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, stalled := pairWithBacklog(t, nil, "a")
		a.change(t, "-")
		stalled.hearWhileStalled(t, a)
		topic := stalled.broker.FindTopic("t")
		time.Sleep(stall - 500*time.Millisecond)
		_, _ = stalled.Withdraw(t.Context(), topic, topic.FindChannel("a"), queue.Withdrawal{To: "t"})
		time.Sleep(stall)
		if stalled.broker.FindTopic("t") == topic || stalled.intents.Doomed.Has("t", "") {
			t.Error("the delete has not ended")
		}
	})
}

// A sidecar is killed soon after its drain has failed, so a refusal at the timeout would lose all that it has.
func TestDrainOutlastsItsTimeoutWhileItsTargetAppliesADelete(t *testing.T) {
	for name, c := range map[string]struct{ steps, want []string }{
		"of the topic":       {[]string{"-", "+a"}, []string{"t:a 1+0"}},
		"of its channel":     {[]string{"-a", "-b", "+a"}, []string{"t:a 1+0"}},
		"of all channels":    {[]string{"-a", "-b"}, []string{"t 1"}},
		"of another channel": {[]string{"-b"}, []string{"t:a 3+0"}},
		"of a renewed other": {[]string{"-b", "+b"}, []string{"t:a 3+0", "t:b 1+0"}},
	} {
		for _, durability := range []string{"memory", "disk"} {
			runInBubble(t, name+"/"+durability, func(t *testing.T) {
				a, stalled := pairWithBacklog(t, policy.Policy{"durability": durability}, "a", "b")
				d, _ := startDrainer(t, a, stalled)
				a.change(t, c.steps...)
				a.put(t, "t", "new")
				stalled.hearWhileStalled(t, a)
				a.neighbour.set(stalled)
				stalled.neighbour.set(a)
				must(t, d.Drain(DrainOptions{Timeout: 4 * time.Second, Stay: true}))
				stalled.wantAfterStall(t, c.want...)
				if s := d.Status(); s.State != Drained {
					t.Errorf("the drain is %s: %v", s.State, s.Err)
				}
			})
		}
	}
}

// A refusal would fail the drain, or bring the old messages into the next queue of that name.
func TestDrainOfANodeThatMissedADeleteGoesIntoTheDoomedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, stalled := pairWithBacklog(t, nil, "a")
		a.change(t, "-a", "+a")
		stalled.hearWhileStalled(t, a)
		b := transfer.Batch{Topic: "t", Channel: "a", Drained: true, Messages: []message.Message{{ID: 1, Body: "old"}}}
		must(t, stalled.receiveMoved(b).Err)
		stalled.wantAfterStall(t)
	})
}

func TestAnnouncedDeleteEndsOnlyWithTheSuccessorOfItsChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, stalled := pairWithBacklog(t, nil, "a", "b")
		a.change(t, "-a", "+a")
		stalled.intents.Local.Applying.Lock()
		time.AfterFunc(stall, stalled.intents.Local.Applying.Unlock)
		syncRegistries(t, a, stalled)
		must(t, stalled.intents.Obey(t.Context(), "t"))
		must(t, stalled.intents.Local.Find("t", "a"))
	})
}
