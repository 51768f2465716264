package main

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/nsqio/go-nsq"

	nsqmesh "github.com/nsqmesh/nsqmesh/node/client"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// answer records a delivery and works on it. Then it finishes most messages, and requeues, touches or ignores some.
func (t *torture) answer(c model.Consumer, got *nsq.Message, work time.Duration) (finished bool) {
	body := string(got.Body)
	t.ledger.delivered(c, got)
	t.jobs.delivered(c, body)
	time.Sleep(work)
	finish := func() {
		t.ledger.tell(func(m *model.Model) { m.Finished(c, body) })
		got.Finish()
	}
	switch what := rand.IntN(100); {
	case t.calm.Load():
	case t.takesLong(got):
		go t.runLongJob(c, got, finish)
		return false
	case what < 3:
		delay := rand.N(500 * time.Millisecond).Truncate(time.Millisecond)
		t.ledger.tell(func(m *model.Model) { m.Requeued(c, body, delay) })
		got.RequeueWithoutBackoff(delay)
		return false
	case what < 4: // lets it time out
		if _, raw := got.Delegate.(*session); !raw { // go-nsq never connects to a node again while a message of the last connection has no answer
			time.AfterFunc(messageTimeout*3/2, finish)
		}
		return false
	case what < 7:
		got.Touch()
	}
	finish()
	return true
}

// rawConsumer consumes from one node at a time, misbehaves, and disconnects with or without CLS. The node answers CLS after all earlier
// FINs, so those are then certainly processed.
func (t *torture) rawConsumer(ctx context.Context, topic, channel int) {
	for ctx.Err() == nil {
		at := t.onlyNode(topic, channel)
		if at == nil {
			at = t.anyNode()
		}
		s := &session{run: t, who: model.Consumer{Node: at.index, Topic: topicName(topic), Channel: channelName(channel)}, finished: map[nsq.MessageID]string{}}
		if err := s.consume(ctx, at.where().tcp); err != nil {
			sleep.For(ctx, 50*time.Millisecond)
		}
	}
}

// session is one connection of a raw consumer, with the messages it has finished.
type session struct {
	*wire
	run      *torture
	who      model.Consumer
	finished map[nsq.MessageID]string // bodies
}

func (s *session) consume(ctx context.Context, address string) (err error) {
	if s.wire, err = dial(address); err != nil {
		return err
	}
	defer s.run.ledger.during(func(m *model.Model) func() { return m.Connect(s.who) })()
	defer s.Close()
	if err := s.call(nsq.Subscribe(s.who.Topic, s.who.Channel)); err != nil {
		return err
	}
	if err := s.send(nsq.Ready(ready)); err != nil {
		return err
	}
	err = s.receive(ctx, time.Now().Add(500*time.Millisecond+rand.N(3*time.Second)))
	crash := !s.run.calm.Load() && rand.IntN(4) == 0
	if err == nil && !crash {
		err = s.close()
	}
	return err
}

func (s *session) receive(ctx context.Context, until time.Time) error {
	for time.Now().Before(until) && ctx.Err() == nil {
		kind, data, err := s.frame(100 * time.Millisecond)
		switch {
		case isTimeout(err):
		case err != nil:
			return err
		case kind == nsq.FrameTypeError:
			s.refused(data)
		case kind == nsq.FrameTypeMessage:
			m, err := nsq.DecodeMessage(data)
			if err != nil {
				return err
			}
			if m.Delegate = s; s.run.answer(s.who, m, 0) {
				s.finished[m.ID] = string(m.Body)
			}
		}
	}
	return nil
}

// A session is the nsq.MessageDelegate of its messages. If it cannot write, it will not be able to read either.
func (s *session) OnFinish(m *nsq.Message) { _ = s.send(nsq.Finish(m.ID)) }
func (s *session) OnTouch(m *nsq.Message)  { _ = s.send(nsq.Touch(m.ID)) }
func (s *session) OnRequeue(m *nsq.Message, delay time.Duration, _ bool) {
	_ = s.send(nsq.Requeue(m.ID, delay))
}

// refused handles an error frame: it may name a message whose FIN came too late.
func (s *session) refused(data []byte) {
	for _, f := range bytes.Fields(data) {
		if len(f) == nsq.MsgIDLength {
			delete(s.finished, nsq.MessageID(f))
		}
	}
}

// close sends CLS and waits for the answer. A node executes commands in order, so by then it has processed all FINs.
func (s *session) close() error {
	if err := s.send(nsq.StartClose()); err != nil {
		return err
	}
	for {
		kind, data, err := s.frame(callPatience)
		if err != nil {
			return err
		}
		switch {
		case kind == nsq.FrameTypeMessage: // was already in transit
			if m, err := nsq.DecodeMessage(data); err == nil {
				s.run.ledger.delivered(s.who, m)
			}
		case kind == nsq.FrameTypeError:
			s.refused(data)
		case string(data) == "CLOSE_WAIT":
			s.run.ledger.tell(func(m *model.Model) {
				for _, body := range s.finished {
					m.Confirmed(s.who, body)
				}
			})
			return nil
		}
	}
}

// library holds the methods that the consumers of go-nsq and node/client have in common.
type library interface {
	AddConcurrentHandlers(h nsq.Handler, n int)
	ConnectToNSQLookupds(addresses []string) error
	ConnectToNSQD(address string) error
	DisconnectFromNSQD(address string) error
	Stop()
}

func newLibrary(ours bool, topic, channel string, inFlight int) (l library, stopped chan int, err error) {
	conf := nsq.NewConfig()
	conf.MaxInFlight, conf.MaxAttempts, conf.MaxBackoffDuration = inFlight, 0, 0
	conf.LookupdPollInterval, conf.LookupdPollJitter = lookupPause, 0
	conf.DialTimeout, conf.MsgTimeout = time.Second, messageTimeout
	conf.HeartbeatInterval = 2 * time.Second
	conf.Logger = nil
	if ours {
		c, err := nsqmesh.NewConsumer(topic, channel, conf)
		if err != nil {
			return nil, nil, err
		}
		l, stopped = c, c.StopChan
	} else {
		c, err := nsq.NewConsumer(topic, channel, conf)
		if err != nil {
			return nil, nil, err
		}
		l, stopped = c, c.StopChan
	}
	return l, stopped, nil
}

const lookupPause = 500 * time.Millisecond

// libraryConsumer consumes with node/client (ours) or go-nsq. It finds all nodes by lookups, or connects to only one.
func (t *torture) libraryConsumer(ctx context.Context, ours bool, topic, channel int) error {
	c, stopped, err := newLibrary(ours, topicName(topic), channelName(channel), 10*t.cfg.nodes)
	if err != nil {
		return err
	}
	who := func(node int) model.Consumer {
		return model.Consumer{Node: node, Topic: topicName(topic), Channel: channelName(channel)}
	}
	defer t.ledger.during(func(m *model.Model) func() { return m.Connect(who(model.EveryNode)) })()
	c.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error {
		m.DisableAutoResponse()
		t.answer(who(t.nodeAt(m.NSQDAddress)), m, t.workTime())
		return nil
	}), 4)
	address := ""
	for ctx.Err() == nil { // nodes move, and join
		if only := t.onlyNode(topic, channel); only == nil {
			if err := c.ConnectToNSQLookupds(t.lookups()); err != nil {
				return err
			}
		} else if now := only.where().tcp; now != address && c.ConnectToNSQD(now) == nil { // it may be down for now
			if address != "" {
				_ = c.DisconnectFromNSQD(address)
			}
			address = now
		}
		sleep.For(ctx, lookupPause)
	}
	stopLibrary(c, stopped)
	return nil
}

func stopLibrary(c library, stopped chan int) {
	c.Stop()
	select {
	case <-stopped:
	case <-time.After(callPatience):
	}
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}
