package main

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/nsqio/go-nsq"

	nsqmesh "github.com/nsqmesh/nsqmesh/node/client"

	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// answer finishes most messages, and requeues, touches or ignores some. A delivery is recorded before it is answered, so no message counts
// as lost because of a consumer. r is nil if no producer sent the message.
func (t *torture) answer(m *nsq.Message, r *receipt) (finished bool) {
	what := rand.IntN(100)
	switch {
	case r == nil || t.calm.Load():
	case what < 3:
		r.expectRedelivery()
		m.RequeueWithoutBackoff(rand.N(500 * time.Millisecond))
		return false
	case what < 4: // lets it time out
		r.expectRedelivery()
		return false
	case what < 7:
		m.Touch()
	}
	m.Finish()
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
		s := &session{run: t, topic: topic, channel: channel, via: at.index, finished: map[nsq.MessageID]*receipt{}}
		if err := s.consume(ctx, at.where().tcp); err != nil {
			sleep.For(ctx, 50*time.Millisecond)
		}
	}
}

// session is one connection of a raw consumer, with the messages it has finished.
type session struct {
	*wire
	run            *torture
	topic, channel int
	via            int
	finished       map[nsq.MessageID]*receipt
}

func (s *session) consume(ctx context.Context, address string) (err error) {
	if s.wire, err = dial(address); err != nil {
		return err
	}
	defer s.Close()
	if err := s.call(nsq.Subscribe(topicName(s.topic), channelName(s.channel))); err != nil {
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
	if err != nil || crash {
		for _, r := range s.finished {
			r.expectRedelivery() // the FIN may not have arrived
		}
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
			m, r, err := s.delivered(data)
			if err != nil {
				return err
			}
			if s.run.answer(m, r) && r != nil {
				s.finished[m.ID] = r
			}
		}
	}
	return nil
}

// delivered decodes and records a message. The receipt is nil if no producer sent it.
func (s *session) delivered(data []byte) (*nsq.Message, *receipt, error) {
	m, err := nsq.DecodeMessage(data)
	if err != nil {
		return nil, nil, err
	}
	m.Delegate = s
	return m, s.run.ledger.delivered(s.topic, s.channel, s.via, m), nil
}

// A session is the nsq.MessageDelegate of its messages. If it cannot write, it will not be able to read either.
func (s *session) OnFinish(m *nsq.Message) { _ = s.send(nsq.Finish(m.ID)) }
func (s *session) OnTouch(m *nsq.Message)  { _ = s.send(nsq.Touch(m.ID)) }
func (s *session) OnRequeue(m *nsq.Message, delay time.Duration, _ bool) {
	_ = s.send(nsq.Requeue(m.ID, delay))
}

// refused handles an error frame: if it names a message whose FIN came too late, a redelivery is expected.
func (s *session) refused(data []byte) {
	for _, f := range bytes.Fields(data) {
		if len(f) != nsq.MsgIDLength {
			continue
		}
		if r := s.finished[nsq.MessageID(f)]; r != nil {
			r.expectRedelivery()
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
			if _, r, err := s.delivered(data); err == nil && r != nil {
				r.expectRedelivery()
			}
		case kind == nsq.FrameTypeError:
			s.refused(data)
		case string(data) == "CLOSE_WAIT":
			now := s.run.ledger.now()
			for _, r := range s.finished {
				r.finished(now)
			}
			return nil
		}
	}
}

// library holds the methods that the consumers of go-nsq and node/client have in common.
type library interface {
	SetLoggerLevel(lowest nsq.LogLevel)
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
	l.SetLoggerLevel(nsq.LogLevelMax + 1) // nothing
	return l, stopped, nil
}

const lookupPause = 500 * time.Millisecond

// libraryConsumer consumes with node/client (ours) or go-nsq. It finds all nodes by lookups, or connects to only one.
func (t *torture) libraryConsumer(ctx context.Context, ours bool, topic, channel int) error {
	c, stopped, err := newLibrary(ours, topicName(topic), channelName(channel), 10*t.cfg.nodes)
	if err != nil {
		return err
	}
	c.AddConcurrentHandlers(nsq.HandlerFunc(func(m *nsq.Message) error {
		m.DisableAutoResponse()
		t.answer(m, t.ledger.delivered(topic, channel, t.nodeAt(m.NSQDAddress), m))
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
