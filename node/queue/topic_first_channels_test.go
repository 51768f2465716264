package queue

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// oneCachedChannel is a cache with the channel "cached".
type oneCachedChannel struct{ isUsed, isAdopted atomic.Bool }

func (c *oneCachedChannel) Use(string) []string {
	if c.isAdopted.Load() {
		return nil
	}
	c.isUsed.Store(true)
	return []string{"cached"}
}

func (c *oneCachedChannel) IsProvisional(_, channel string) bool {
	return channel == "cached" && !c.isAdopted.Load()
}

func (c *oneCachedChannel) Adopt(_, channel string) bool {
	return channel == "cached" && !c.isAdopted.Swap(true)
}

func TestCachedChannelsComeWithTheFirstOtherOneAndMissNoMessage(t *testing.T) {
	for _, how := range []string{"with the topic", "for a client", "from another node"} {
		t.Run(how, func(t *testing.T) {
			var b *Broker
			o := testOptions(t)
			o.ChannelCache = new(oneCachedChannel)
			o.Creating = func(topic, channel string) error {
				if channel == "cached" { // the first channel exists, and must not get this message alone
					return b.FindTopic(topic).Put([]message.Message{{Body: "x"}})
				}
				return nil
			}
			if how == "with the topic" {
				o.Channels = func(string) []string { return []string{"first"} }
			}
			b = loadBroker(t, o)
			topic := topicOf(t, b, "t")
			switch how {
			case "for a client":
				channelOf(t, topic, "first")
			case "from another node":
				_ = topic.AddChannels([]string{"first"})
			}
			for _, name := range []string{"first", "cached"} {
				testkit.Wait(t, "the message in "+name, func() bool {
					c := topic.FindChannel(name)
					return c != nil && c.Depth() == 1
				})
			}
		})
	}
}

func TestTopicKeepsItsMessagesIfItsFirstChannelFails(t *testing.T) {
	o := testOptions(t)
	o.ChannelCache = new(oneCachedChannel)
	o.Creating = func(_, channel string) error {
		if channel == "first" {
			return errors.New("the disk fails")
		}
		return nil
	}
	topic := topicOf(t, loadBroker(t, o), "t")
	if _, err := topic.Channel("first"); err == nil || len(topic.Channels()) > 0 {
		t.Errorf("got the error %v and %d channels", err, len(topic.Channels()))
	}
}

func TestTopicPausesUntilTheLastOfOverlappingGrowthsEnds(t *testing.T) {
	topic := topicOf(t, loadBroker(t, testOptions(t)), "t")
	endFirst, endSecond := topic.beginGrowth(2), topic.beginGrowth(2)
	channelOf(t, topic, "c")
	if endFirst(); topic.Flowing() {
		t.Error("the topic passes messages on before it has all channels")
	}
	if endSecond(); !topic.Flowing() {
		t.Error("the topic stays paused")
	}
}

func TestProvisionalChannelAloneTakesNoMessageUntilItIsAdopted(t *testing.T) {
	o := testOptions(t)
	o.ChannelCache = new(oneCachedChannel)
	topic := topicOf(t, loadBroker(t, o), "t")
	channelOf(t, topic, "first")
	if err := topic.DeleteChannel("first"); err != nil || topic.Flowing() {
		t.Errorf("the delete returns %v, and the topic passes messages on: %t", err, topic.Flowing())
	}
	if channelOf(t, topic, "cached"); !topic.Flowing() {
		t.Error("the topic keeps its messages from an adopted channel")
	}
}

func TestTopicThatKeepsItsMessagesUsesNoCachedChannel(t *testing.T) {
	o, cache := testOptions(t), new(oneCachedChannel)
	o.ChannelCache, o.Channels = cache, func(string) []string { return nil }
	channelOf(t, topicOf(t, loadBroker(t, o), "t"), "tail012345#ephemeral")
	if cache.isUsed.Load() {
		t.Error("the topic has used the cache")
	}
}

func TestProvisionalChannelKeepsNoConsumerOut(t *testing.T) {
	o := testOptions(t)
	o.ChannelCache, o.MaxTopicChannels = new(oneCachedChannel), 2
	topic := topicOf(t, loadBroker(t, o), "t")
	channelOf(t, topic, "first")
	channelOf(t, topic, "second")
	if _, err := topic.Channel("third"); !errors.Is(err, ErrTooMany) || len(topic.Channels()) != 3 {
		t.Errorf("got the error %v and %d channels", err, len(topic.Channels()))
	}
}
