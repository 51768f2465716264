package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	bodyFormat = `{"key":%d,"id":%d}`
	keys       = 5
	keyedTopic = "keyed" // internal/testing/drills/run gives it a policy that keeps the order of each key

	// Each job of longTopic takes jobTime, which internal/testing/drills/run covers with the nodes' stop grace.
	longTopic = "long"
	jobTime   = 15 * time.Second

	publishInterval       = 100 * time.Millisecond
	messagesPerConnection = 10 // new connections give every pod a share, also one that has just started
)

// topic is a publisher and three channels. Two are consumed during the drill, and the backlog only afterwards.
type topic struct {
	name                     string
	first, next              int64 // ids from first to before next are acknowledged
	service, lookup, backlog *tally
}

func newTopic(name string) *topic {
	first := time.Now().UnixMilli() // above the ids of earlier drills
	return &topic{name, first, first, newTally("service", first), newTally("lookup", first), newTally("backlog", first)}
}

func (t *topic) channels() []*tally { return []*tally{t.service, t.lookup, t.backlog} }

// subscribe connects a consumer as soon as the Service leads to a pod, and returns a function that stops it.
func (t *topic) subscribe(channel *tally, byLookup bool) (stop func()) {
	config, handler, handlers := advisedConfig(), nsq.Handler(channel), 1
	if t.name == longTopic && channel != t.backlog {
		handlers = 4 * int(jobTime/publishInterval) // so that no job waits for a handler
		config.MaxInFlight = handlers
		handler = nsq.HandlerFunc(func(m *nsq.Message) error {
			defer time.Sleep(jobTime)
			return channel.HandleMessage(m)
		})
	}
	config.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	consumer, err := nsq.NewConsumer(t.name, channel.name, config)
	must(err)
	consumer.AddConcurrentHandlers(handler, handlers)
	await(func() bool {
		if byLookup {
			err = consumer.ConnectToNSQLookupd(*service + ":4161")
		} else {
			err = consumer.ConnectToNSQD(*service + ":4150")
		}
		return err == nil
	})
	must(err)
	return func() {
		consumer.Stop()
		<-consumer.StopChan
	}
}

// createChannels subscribes and stops again, because go-nsq waits for the answer to CLS, but not for that to SUB.
func (t *topic) createChannels() {
	for _, channel := range t.channels() {
		t.subscribe(channel, false)()
	}
}

// run publishes and consumes until ctx is done, and lets the consumers catch up.
func (t *topic) run(ctx context.Context) {
	defer t.subscribe(t.service, false)()
	defer t.subscribe(t.lookup, true)()
	for ctx.Err() == nil {
		t.publish()
	}
	// A pause is measured by the message that ends it, so one must follow the drill.
	last := t.next
	if !await(func() bool { t.publish(); return t.next > last }) {
		log.Fatalf("%s refuses publishes after the drill", t.name)
	}
	await(func() bool { return t.service.missing(t.next)+t.lookup.missing(t.next) == 0 })
}

// publish uses one connection. A message that is not acknowledged is published again.
func (t *topic) publish() {
	config := advisedConfig()
	config.Logger = nil // it would take each Stop for an error
	producer, err := nsq.NewProducer(*service+":4150", config)
	must(err)
	defer producer.Stop()
	for range messagesPerConnection {
		time.Sleep(publishInterval)
		if err := producer.Publish(t.name, fmt.Appendf(nil, bodyFormat, t.next%keys, t.next)); err != nil {
			log.Printf("failed to publish to %s: %v", t.name, err)
			return
		}
		t.next++
	}
}

func (t *topic) consumeBacklog() {
	defer t.subscribe(t.backlog, false)()
	await(func() bool { return t.backlog.missing(t.next) == 0 })
}

// report prints the counts of all channels together, and reports whether they pass. The consumers have stopped.
func (t *topic) report() bool {
	var missing, duplicates, reordered int
	for _, channel := range t.channels() {
		missing += channel.missing(t.next)
		duplicates += channel.duplicates
		if t.name == keyedTopic {
			reordered += channel.reordered
		}
	}
	fmt.Printf("%-10s %4d acknowledged, %d missing, %d twice, %d out of key order; pause %.1f s by Service, %.1f s by lookup\n",
		t.name, t.next-t.first, missing, duplicates, reordered, t.service.pause.Seconds(), t.lookup.pause.Seconds())
	if t.name == longTopic { // its consumer at the Service gets nothing while its pod waits for it
		return missing == 0 && t.service.repeats+t.lookup.repeats == 0
	}
	return missing == 0 && reordered == 0 && max(t.service.pause, t.lookup.pause) < *maxPause
}
