package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// awayAndHome returns two nodes with a policy for the topic t, of which the second is the home.
func awayAndHome(t *testing.T, p policy.Policy) (away, home *testNode, streams *testStreams) {
	t.Helper()
	away, home = newNode(t, 1), newNode(t, 2)
	syncRegistries(t, away, home)
	streams = away.reach(home)
	home.reach(away)
	p["home"] = "2"
	if _, err := home.ChangePolicy(t.Context(), policy.Change{Verb: policy.Replace, Pattern: "t", Set: p}); err != nil {
		t.Fatal(err)
	}
	syncRegistries(t, away, home)
	away.policies.Apply()
	return away, home, streams
}

func (n *testNode) publish(body string) error {
	topic, err := n.Topic("t")
	if err != nil {
		return err
	}
	return n.Publish(topic, []message.Message{{Body: body}})
}

func TestPublishOfUnknownOutcomeIsRepeatedOnlyWithDedupe(t *testing.T) {
	for setting, want := range map[string]error{"key": queue.ErrNoQuorum, "dedupe": nil} {
		synctest.Test(t, func(t *testing.T) {
			away, home, streams := awayAndHome(t, policy.Policy{setting: "body"})
			away.put(t, "t", "the stream works")
			loseNextAnswer(streams)
			if err := away.publish("x"); !errors.Is(err, want) || !slices.Equal(home.contents(), []string{"t 2"}) {
				t.Errorf("with %s got %v, and the home has %q; want %v and each message once", setting, err, home.contents(), want)
			}
		})
	}
}

func TestStreamToAnEarlierRunOfTheHomeCostsNoPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
		away.put(t, "t", "1")
		time.Sleep(time.Second)
		_ = away.mesh.streams.latest.Load().Close()
		if err := away.publish("2"); err != nil || !slices.Equal(home.contents(), []string{"t 2"}) {
			t.Errorf("got %v, and the home has %q; want both messages", err, home.contents())
		}
	})
}

func TestHomeThatTakesNothingIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
		home.broker.Refuse(errors.New("broken"))
		if err := away.publish("x"); !errors.Is(err, queue.ErrNoQuorum) || !strings.Contains(err.Error(), "node 2") || slices.Contains(away.contents(), "t 1") {
			t.Errorf("got %v, and this node has %q; want an error that names the home, and no message here", err, away.contents())
		}
	})
}

func TestMovedMessageGoesHomeAndIsNoDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"dedupe": "body"})
		away.put(t, "t", "x")
		away.put(t, "other", "x")
		n, err := away.broker.Withdraw(away.broker.FindTopic("other"), nil, queue.Withdrawal{To: "t"})
		if n != 1 || err != nil || !slices.Equal(home.contents(), []string{"t 2"}) {
			t.Errorf("moved %d messages (%v), and the home has %q; want the published one and the moved one", n, err, home.contents())
		}
	})
}

func TestHomeFollowsThePolicy(t *testing.T) {
	a, b := newNode(t, 1), newNode(t, 2)
	syncRegistries(t, a, b)
	for _, step := range []struct {
		pattern string
		set     policy.Policy
		unset   []string
		home    *testNode // that the policies name afterwards
		refusal string
	}{
		{pattern: "t*", set: policy.Policy{"key": "/a"}},
		{pattern: "t*", set: policy.Policy{"home": "2"}, home: b},
		{pattern: "t*", set: policy.Policy{"key": "/b"}, home: b},
		{pattern: "t1", set: policy.Policy{"dedupe": "/id"}, home: b},
		{pattern: "t1", set: policy.Policy{"home": "nobody"}, refusal: "name of a node"},
		{pattern: "t1", set: policy.Policy{"home": "journal3/0123"}, refusal: "no home"},
		{pattern: "t2", set: policy.Policy{"relay": "false"}, refusal: "relay=false"},
		{pattern: "t3", set: policy.Policy{"home": "off"}, refusal: "without a home"},
		{pattern: "t3", set: policy.Policy{"key": "off", "home": "off"}},
		{pattern: "t*", unset: []string{"key"}},
	} {
		_, err := a.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: step.pattern, Set: step.set, Unset: step.unset})
		want := policy.Home{}
		if step.home != nil {
			want = policy.Home{Replicas: 1, ID: step.home.registry.ID()}
		}
		if got := a.Policies().For(step.pattern).Home; step.refusal == "" && (err != nil || got != want) {
			t.Errorf("%+v: got the home %v (%v), want %v", step, got, err, want)
		} else if step.refusal != "" && (err == nil || !strings.Contains(err.Error(), step.refusal)) {
			t.Errorf("%+v: got %v, want a refusal", step, err)
		}
	}
}

func TestChannelOfAnotherNodeMissesNothingAtTheHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
		home.channel(t, "t", "first")
		away.channel(t, "t", "unheard")
		away.put(t, "t", "x")
		if c := home.broker.FindTopic("t").FindChannel("unheard"); c == nil || c.Depth() != 1 {
			t.Errorf("the home has %q, want the message in the channel of the node that took it", home.contents())
		}

		go home.RunMissing(t.Context())
		away.channel(t, "t", "gossiped")
		away.intents.Local.Register("t")
		syncRegistries(t, away, home)
		time.Sleep(time.Second)
		if home.broker.FindTopic("t").FindChannel("gossiped") == nil {
			t.Error("the home has not created a channel that it has heard of")
		}
	})
}

func TestCreatedChannelIsAtTheHomeWhenTheCallReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
		synctest.Wait() // the node reads its members after a new policy
		away.neighbour.set(home)
		home.channel(t, "t", "first")
		must(t, away.CreateTopic(t.Context(), "t"))
		must(t, away.CreateChannel(t.Context(), "t", "nsqd"))
		must(t, away.Lookup().CreateChannel(t.Context(), "t", "lookupd"))
		must(t, home.Lookup().CreateChannel(t.Context(), "t", "own"))
		home.put(t, "t", "x")
		for _, name := range []string{"nsqd", "lookupd", "own"} {
			if c := home.broker.FindTopic("t").FindChannel(name); c == nil || c.Depth() != 1 {
				t.Errorf("the home has %q, want the message in channel %s", home.contents(), name)
			}
		}
	})
}

func TestHomeCreatesItsTopicsBeforeTheFirstPublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
		go home.RunMissing(t.Context())
		away.channel(t, "t", "billing")
		must(t, away.CreateTopic(t.Context(), "t"))
		must(t, away.CreateTopic(t.Context(), "homeless"))
		syncRegistries(t, away, home)
		time.Sleep(time.Second)
		if err := home.intents.Local.Find("t", "billing"); err != nil || home.broker.FindTopic("homeless") != nil {
			t.Errorf("the home has %q, want only its own topic, with the channel", home.contents())
		}
	})
}

func TestATopicWithAHomeCanBeDeletedNodeByNode(t *testing.T) {
	for _, onBoth := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
			go home.RunMissing(t.Context())
			settle := func(d time.Duration) {
				synctest.Wait()
				syncRegistries(t, away, home)
				time.Sleep(d)
			}
			away.channel(t, "t", "billing")
			settle(time.Second)
			must(t, home.DeleteTopic(Alone(t.Context()), "t"))
			settle(time.Second)
			if onBoth {
				must(t, away.DeleteTopic(Alone(t.Context()), "t"))
			}
			settle(time.Minute)
			if gone := home.broker.FindTopic("t") == nil; gone != onBoth {
				t.Errorf("deleted on both nodes: %t, gone from its home: %t", onBoth, gone)
			}
		})
	}
}

func TestHomeLeavesAnIdleTopicDeletedUntilItIsNeeded(t *testing.T) {
	for name, need := range map[string]func(t *testing.T, away *testNode, settle func()){
		"by a publish": func(t *testing.T, away *testNode, _ func()) { away.put(t, "t", "x") },
		"by a tail":    func(t *testing.T, away *testNode, _ func()) { subscribe(t, away.channel(t, "t", "tail#ephemeral")) },
		"as a new topic": func(t *testing.T, away *testNode, settle func()) {
			must(t, away.DeleteTopic(Alone(t.Context()), "t"))
			settle()
			must(t, away.CreateTopic(t.Context(), "t"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				away, home, _ := awayAndHome(t, policy.Policy{"key": "body", "idle-delete": "1m"})
				go home.RunMissing(t.Context())
				go home.RunIdle(t.Context())
				settle := func() {
					synctest.Wait()
					syncRegistries(t, away, home)
					time.Sleep(40 * time.Second)
				}
				wantAtHome := func(when string, want bool) {
					if settle(); (home.broker.FindTopic("t") != nil) != want {
						t.Fatalf("%s the home has the topic: %t, want %t", when, !want, want)
					}
				}
				away.channel(t, "t", "billing")
				wantAtHome("at first", true)
				time.Sleep(time.Minute)
				wantAtHome("after the limit", false)
				need(t, away, settle)
				wantAtHome("in the end", true)
			})
		})
	}
}

func TestLeaderOfAReplicatedHomeCreatesItsTopicsToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = "00000000000000aa"
		leader, other := newNode(t, 1), newNode(t, 2)
		for _, n := range []*testNode{leader, other, newNode(t, 3)} {
			n.registry.SetNote(registry.JournalNote, []byte("1"))
			syncRegistries(t, n, leader)
		}
		j, err := journal.Open(journal.Options{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
		must(t, err)
		t.Cleanup(func() { must(t, j.Close()) })
		must(t, leader.o.Queues.Journals.AddJournal(id, j, 3, true))
		leader.o.OwnJournal = func(context.Context, string, int) (string, error) { return id, nil }
		_, err = leader.ChangePolicy(t.Context(), policy.Change{Verb: policy.Replace, Pattern: "t", Set: policy.Policy{"key": "body", "replicas": "3", "home": "1"}})
		must(t, err)
		leader.registry.SetNote(registry.JournalNote, []byte("1 "+id+"/"+id))
		go leader.RunMissing(t.Context())
		must(t, other.CreateTopic(t.Context(), "t"))
		syncRegistries(t, other, leader)
		time.Sleep(time.Second)
		if leader.broker.FindTopic("t") == nil {
			t.Error("the leader of the home lacks its topic")
		}
	})
}

func TestPublishThatLooksForItsHomeFollowsANewPolicy(t *testing.T) {
	for name, change := range map[string]policy.Change{
		"another home": {Set: policy.Policy{"home": "1"}},
		"no home":      {Unset: []string{"key"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			away, home, _ := awayAndHome(t, policy.Policy{"key": "body"})
			home.broker.Refuse(errors.New("broken"))
			published := make(chan error)
			go func() { published <- away.publish("x") }()
			time.Sleep(time.Second)
			change.Verb, change.Pattern = policy.Merge, "t"
			if _, err := away.ChangePolicy(t.Context(), change); err != nil {
				t.Error(err)
			}
			syncRegistries(t, away, home)
			if err := <-published; err != nil || !slices.Equal(away.contents(), []string{"t 1"}) {
				t.Errorf("with %s got %v, and this node has %q; want the message here", name, err, away.contents())
			}
		})
	}
}

func TestPublishThatLooksForItsHomeGoesToTheNewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, first, streams := awayAndHome(t, policy.Policy{"key": "body"})
		second := newNode(t, 3)
		streams.to[second.registry.ID()] = second
		first.reach(second)
		syncRegistries(t, away, first, second)
		first.broker.Refuse(errors.New("broken"))
		published := make(chan error)
		go func() { published <- away.publish("x") }()
		time.Sleep(time.Second)
		if _, err := second.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"home": "3"}}); err != nil {
			t.Error(err)
		}
		syncRegistries(t, away, first, second)
		time.Sleep(time.Second)
		syncRegistries(t, away, second)
		if err := <-published; err != nil || !slices.Equal(second.contents(), []string{"t 1"}) {
			t.Errorf("got %v, and the new home has %q; want the message there", err, second.contents())
		}
	})
}

func TestPublishThatAwaitsAHandoverGoesHomeIfReplaceIsSetAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"replace": "body", "durability": "disk"})
		must(t, away.publish("first")) // so that the mesh records the home
		change := func(c policy.Change) {
			c.Verb, c.Pattern = policy.Merge, "t"
			_, err := home.ChangePolicy(t.Context(), c)
			must(t, err)
			syncRegistries(t, away, home)
			away.policies.Apply()
		}
		change(policy.Change{Unset: []string{"replace", "home"}})
		part, err := away.o.Queues.Journals.Part("disk", "t")
		must(t, err)
		synctest.Wait() // or package homes would show it again at once
		part.Hide()
		home.broker.Refuse(errors.New("busy")) // so that the publish is not just forwarded
		published := make(chan error, 1)
		go func() { published <- away.publish("x") }()
		synctest.Wait()
		home.broker.Refuse(nil)
		change(policy.Change{Set: policy.Policy{"replace": "body", "home": "2"}})
		must(t, part.Show(""))
		if err := <-published; err != nil || !slices.Equal(home.contents(), []string{"t 2"}) {
			t.Errorf("got %v, and the home has %q; want both messages there", err, home.contents())
		}
	})
}

func TestHomeGoesOnUntilItIsSafer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away, home, _ := awayAndHome(t, policy.Policy{"key": "topic", "durability": "disk"})
		away.put(t, "t", "x")
		var free atomic.Int64
		*home.o.Disk = *NewDisk(func() (int64, int64) { return free.Load(), 1 << 30 })
		for range 6 {
			away.put(t, "t", strings.Repeat("x", 1<<19))
		}
		if _, err := away.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"durability": "fsync"}}); err != nil {
			t.Fatal(err)
		}
		syncRegistries(t, away, home)
		home.policies.Apply()
		go home.homes.Run(t.Context(), home.policies.Watch())
		time.Sleep(time.Minute)
		must(t, away.publish("y"))
		if s := home.Stats("t", "")[0]; s.Move == nil || !s.Move.NoRoom || s.LessSafe != 8 {
			t.Errorf("without room the move is %+v, and %d messages are less safe", s.Move, s.LessSafe)
		}
		free.Store(1 << 30)
		time.Sleep(time.Minute)
		if s := home.Stats("t", "")[0]; s.Move != nil || s.LessSafe != 0 || s.Depth != 8 {
			t.Errorf("with room the topic ends as %+v", s)
		}
	})
}

func TestSearchAwaitsTheLastStepOfAHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		_, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t", Set: policy.Policy{"durability": "disk"}})
		must(t, err)
		must(t, n.publish("x"))
		part, err := n.o.Queues.Journals.Part("disk", "t")
		must(t, err)
		want := func(messages, missing int) {
			t.Helper()
			found, err := n.Find(t.Context(), Search{Topics: []string{"t"}, Most: 10, Timeout: time.Minute})
			must(t, err)
			if len(found.Messages) != messages || len(found.Missing) != missing {
				t.Errorf("got %+v, want %d messages and %d missing nodes", found, messages, missing)
			}
		}
		part.Hide()
		want(0, 1)
		shown := make(chan error, 1)
		time.AfterFunc(time.Second, func() { shown <- part.Show("") })
		want(1, 0)
		must(t, <-shown)
	})
}
