package main

import (
	"errors"
	"fmt"
)

// A setup says how a server is prepared. The zero value is one topic with one group of consumers.
type setup struct {
	topics   int
	groups   int  // of consumers; each gets every message of its topic
	keyed    bool // messages with the same key keep their order
	atHome   bool // the clients' node is the home of all topics
	tls      bool // between clients and servers
	slowDisk bool // an fsync takes slowFsync
}

// errCannot is returned by the start of a system that lacks a feature of the setup.
var errCannot = errors.New("cannot")

// A subscription is a channel in NSQ, a consumer in JetStream, a queue in RabbitMQ and a group in Redis.
type subscription struct {
	topic string
	group int
}

// firstSubscription exists in every setup.
var firstSubscription = subscription{topic: "bench"}

// channel returns a name that is unique within the topic.
func (s subscription) channel() string {
	if s.group == 0 {
		return "c"
	}
	return fmt.Sprint("c", s.group)
}

// name returns a name that is unique among all topics.
func (s subscription) name() string { return s.topic + "-" + s.channel() }

func (s setup) topicNames() []string {
	names := []string{firstSubscription.topic}
	for i := 1; i < s.topics; i++ {
		names = append(names, fmt.Sprint(firstSubscription.topic, i))
	}
	return names
}

func (s setup) subscriptions() []subscription { return subscriptions(s.topicNames(), max(s.groups, 1)) }

func subscriptions(topics []string, groups int) (all []subscription) {
	for _, topic := range topics {
		for group := range groups {
			all = append(all, subscription{topic, group})
		}
	}
	return all
}
