package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// producer publishes to random nodes with random commands, one call at a time, and records each outcome.
type producer struct {
	run   *torture
	conns map[int]*wire // by node
}

const longestDelay = 2*messageTimeout + time.Second // longer than a stop waits for messages in flight, so some are still deferred

func (p *producer) produce(ctx context.Context) {
	defer func() {
		for _, w := range p.conns {
			w.Close()
		}
	}()
	pace := time.Duration(producers) * time.Second / time.Duration(p.run.cfg.rate)
	next := time.Now()
	for ctx.Err() == nil {
		n := p.publish()
		next = next.Add(time.Duration(n) * pace)
		if wait := time.Until(next); wait > 0 && p.run.overload.Load() == 0 {
			sleep.For(ctx, wait)
		} else {
			next = time.Now() // do not catch up on time lost to a fault
		}
	}
}

// publish makes one call and returns how many messages it carried.
func (p *producer) publish() int {
	at := p.run.anyNode()
	topic, n := rand.IntN(topics), 1
	var delay time.Duration
	switch rand.IntN(10) {
	case 0, 1:
		n = 1 + rand.IntN(20)
	case 2:
		delay = (100*time.Millisecond + rand.N(longestDelay-100*time.Millisecond)).Truncate(time.Millisecond)
	}
	send := p.overTCP
	if rand.IntN(3) == 0 {
		send = p.overHTTP
	}
	padding := func() int { return rand.IntN(400) }
	bodies, ok := p.send(send, at, topic, n, delay, padding)
	for tries := 1; p.run.repeats(ok, tries); tries++ {
		at = p.run.nodeAfter(at)
		_, ok = p.send(send, at, topic, n, delay, padding, bodies...)
	}
	return n
}

// sender is a way to publish.
type sender func(at *node, topic string, delay time.Duration, bodies [][]byte) error

// send publishes n messages, or repeats the earlier ones, and records the outcome.
func (p *producer) send(by sender, at *node, topic, n int, delay time.Duration, padding func() int, earlier ...string) (texts []string, ok bool) {
	texts, end := p.run.ledger.publish(at.index, topic, n, delay, padding, earlier...)
	var bodies [][]byte
	for _, text := range texts {
		bodies = append(bodies, []byte(text))
	}
	err := by(at, topicName(topic), delay, bodies)
	switch {
	case err == nil:
		end(model.OK, "OK")
	case errors.Is(err, errSurelyNot):
		end(model.Refused, err.Error())
	default:
		end(model.Unknown, err.Error())
	}
	if err != nil {
		p.run.noteError(at, err)
		time.Sleep(20 * time.Millisecond)
	}
	return texts, err == nil
}

func (p *producer) overTCP(at *node, topic string, delay time.Duration, bodies [][]byte) error {
	w := p.conns[at.index]
	if w == nil {
		var err error
		if w, err = dial(at.where().tcp); err != nil {
			return err
		}
		p.conns[at.index] = w
	}
	command, err := nsq.Publish(topic, bodies[0]), error(nil)
	switch {
	case delay > 0:
		command = nsq.DeferredPublish(topic, delay, bodies[0])
	case len(bodies) > 1:
		command, err = nsq.MultiPublish(topic, bodies)
	}
	if err == nil {
		err = w.call(command)
	}
	if err != nil {
		w.Close()
		delete(p.conns, at.index)
	}
	return err
}

func (p *producer) overHTTP(at *node, topic string, delay time.Duration, bodies [][]byte) error {
	path := "/pub?topic=" + topic
	switch {
	case delay > 0:
		path += fmt.Sprint("&defer=", delay.Milliseconds())
	case len(bodies) > 1:
		path = "/mpub?topic=" + topic
	}
	err := at.post(path, bytes.Join(bodies, []byte("\n")))
	if sentNothing(err) {
		return fmt.Errorf("%w: %w", errSurelyNot, err)
	}
	return err
}
