package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestNoAutoCreateWaitsForNewTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		if _, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Replace, Pattern: "*", Set: policy.Policy{"auto-create": "false"}}); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(newTopicWait-time.Millisecond, func() { n.registry.Intents.Intend(registry.Intent{Kind: registry.Create, Topic: "new"}) })
		if _, err := n.Topic("new"); err != nil {
			t.Errorf("topic created during the wait: %v", err)
		}
		begin := time.Now()
		if _, err := n.Topic("unknown"); !errors.Is(err, queue.ErrNoAutoCreate) || time.Since(begin) != newTopicWait {
			t.Errorf("unknown topic: got %v after %v, want ErrNoAutoCreate after %v", err, time.Since(begin), newTopicWait)
		}
	})
}

func TestChangeForOneChannelAnnouncesItsLosses(t *testing.T) {
	n := newNode(t, 1)
	topic, err := n.Topic("t")
	if err != nil {
		t.Fatal(err)
	}
	_, errMail := topic.Channel("mail")
	_, errAudit := topic.Channel("audit")
	if err := errors.Join(errMail, errAudit, topic.Put([]message.Message{{Body: "a"}, {Body: "b"}, {Body: "c"}})); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ pattern, filter, want string }{
		{"t:mail", "body=a", "t: 2 messages that the filter leaves out will be dropped"},
		{"t:mail", "body=a,b", ""},
		{"t", "body!=a", "t: 1 message that the filter leaves out will be dropped"}, // mail has its own
	} {
		report, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: step.pattern, Set: policy.Policy{"filter": step.filter}})
		if got := strings.Join(report.Warnings(), "; "); err != nil || got != step.want {
			t.Errorf("%s filter=%s: got %q, %v; want %q", step.pattern, step.filter, got, err, step.want)
		}
	}
}

func TestMaxTopicsLimitsAPatternInTheWholeMesh(t *testing.T) {
	n, other := newNode(t, 1), newNode(t, 2)
	if _, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Replace, Pattern: "logs*", Set: policy.Policy{"max-topics": "2"}}); err != nil {
		t.Fatal(err)
	}
	if err := other.CreateTopic(t.Context(), "logs1"); err != nil {
		t.Fatal(err)
	}
	syncRegistries(t, n, other)
	if _, err := n.Topic("logs2"); err != nil {
		t.Fatal(err)
	}
	_, publish := n.Topic("logs3")
	_, subscribe := n.Channel("logs3#ephemeral", "c")
	for way, err := range map[string]error{
		"publish": publish, "subscribe": subscribe, "create": n.CreateTopic(t.Context(), "logs3"), "lookup": n.Lookup().CreateChannel(t.Context(), "logs3", "c"),
	} {
		if !errors.Is(err, queue.ErrTooMany) {
			t.Errorf("%s of a third topic: got %v, want ErrTooMany", way, err)
		}
	}
	for _, allowed := range []string{"logs1", "logs2", "orders"} {
		if err := n.CreateTopic(t.Context(), allowed); err != nil {
			t.Errorf("%s: %v", allowed, err)
		}
	}
}

func TestSettingsOfTheLastReleaseNeedNoUpgrade(t *testing.T) {
	n := newNode(t, 1)
	for _, p := range []policy.Policy{{"requeue-on-disconnect": "true"}, {"channel-idle-delete": "1h"}} {
		if _, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t:c", Set: p}); err != nil {
			t.Errorf("%v: got %v", p, err)
		}
	}
	if l := n.Policies().ForChannel("t", "c"); !l.RequeueOnDisconnect || l.ChannelIdleDelete != time.Hour {
		t.Errorf("the channel has %+v", l)
	}
}

func TestIdleChannelIsAnnouncedAndWaitsForAStockNsqd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1)
		topic, err := n.Topic("t")
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(n.CreateChannel(t.Context(), "t", "c"), topic.Put([]message.Message{{Body: "a"}, {Body: "b"}})); err != nil {
			t.Fatal(err)
		}
		stock := n.registry.Lookups.Identify(registry.Producer{BroadcastAddress: "127.0.0.1", TCPPort: 9})
		stock.Register("t", "c")
		report, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "t:c", Set: policy.Policy{"channel-idle-delete": "1s"}})
		if err != nil || len(report.Losses) != 1 || report.Losses[0].Messages != 2 {
			t.Errorf("got the losses %+v, %v; want 2 messages", report.Losses, err)
		}
		events := make(chan api.Dropped, 10)
		go n.IdleChannels.Run(t.Context(), func(_ context.Context, _ api.QueueName, held api.Dropped) { events <- held })
		time.Sleep(5 * time.Second)
		if topic.FindChannel("c") == nil {
			t.Fatal("the channel was deleted while a stock nsqd had it")
		}
		stock.Unregister("t", "")
		time.Sleep(5 * time.Second)
		if topic.FindChannel("c") != nil || len(events) != 1 || (<-events).Topics[0].Channels[0].Depth != 2 {
			t.Error("the channel was not deleted with one event for 2 messages")
		}
	})
}
