package client

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqio/go-nsq"
)

// publishPastARefusal returns the results of six publishes. A node reads the first four, accepts one and refuses the next. The fifth is
// being written then, and the last is still queued. Without comesBack the node takes no further connection.
func publishPastARefusal(t *testing.T, comesBack bool) (*Producer, []error) {
	topics := []string{"other", "full", "other", "full", "third", "other"}
	answer := make(chan struct{})
	s := newScript(t, "a:4150", usualIdentity, func(x *scriptConn) {
		for range 4 {
			x.expect("PUB")
			x.body()
		}
		<-answer
		x.ok()
		x.send(nsq.FrameTypeError, "E_PUB_FAILED PUB failed full: max-depth")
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

func TestRefusalLeavesWrittenPublishesToOtherTopicsInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, results := publishPastARefusal(t, false)
		inDoubt := []int{2, 4}
		for i, err := range results {
			if (err == nil) != (i == 0) || errors.Is(err, ErrUnconfirmed) != slices.Contains(inDoubt, i) {
				t.Errorf("publish %d returned %v; want only the first to succeed, and %v in doubt", i, err, inDoubt)
			}
		}
	})
}

func TestOnlyPublishesInDoubtCountAsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, results := publishPastARefusal(t, true)
		if err := errors.Join(results...); err != nil || p.Repeated() != 2 {
			t.Errorf("got %v and %d repeated messages, want no error and 2", err, p.Repeated())
		}
	})
}
