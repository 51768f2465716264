package client

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/nsqio/go-nsq"
)

// publishPastARefusal returns the results of six publishes. A node reads the first four, and accepts those to one of two topics. The
// fifth is being written then, and the last is still queued. Without comesBack the node takes no further connection.
func publishPastARefusal(t *testing.T, comesBack bool) (*Producer, []error) {
	topics := []string{"other", "failing", "other", "failing", "third", "other"}
	answer := make(chan struct{})
	s := newScript(t, "a:4150", usualIdentity, func(x *scriptConn) {
		for range 4 {
			x.expect("PUB")
			x.body()
		}
		<-answer
		x.ok()
		x.send(nsq.FrameTypeError, "E_PUB_FAILED PUB failed no quorum")
		x.ok()
		x.send(nsq.FrameTypeError, "E_PUB_FAILED PUB failed not tried: an earlier publish has failed")
	}, acceptAll)
	p, done := newProducer(t, s.address), make(chan *nsq.ProducerTransaction, len(topics))
	p.SetDialer(dialScripts(s))
	for i, topic := range topics {
		if err := p.PublishAsync(topic, []byte("x"), done, i); err != nil {
			t.Error(err)
		}
		synctest.Wait()
	}
	if !comesBack {
		p.SetDialer(dialScripts())
	}
	close(answer)
	results := make([]error, len(topics))
	for range topics {
		x := <-done
		results[x.Args[0].(int)] = x.Error
	}
	return p, results
}

func TestPublishesBehindAnErrorGetTheirOwnAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, results := publishPastARefusal(t, false)
		for i, err := range results {
			if (err == nil) != (i == 0 || i == 2) || errors.Is(err, ErrUnconfirmed) != (i == 1) {
				t.Errorf("publish %d returned %v; want 0 and 2 to succeed, and only 1 unconfirmed", i, err)
			}
		}
	})
}

func TestOnlyPublishesInDoubtCountAsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, results := publishPastARefusal(t, true)
		if err := errors.Join(results...); err != nil || p.Repeated() != 1 {
			t.Errorf("got %v and %d repeated messages, want no error and 1", err, p.Repeated())
		}
	})
}
