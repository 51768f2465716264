package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

const cancelIdentity = `{"cancel":true}`

func answerCancel(kind int32, answer string) func(*scriptConn) {
	return func(x *scriptConn) {
		x.expect("CANCEL")
		x.body()
		x.send(kind, answer)
	}
}

func TestCancelIsNotSentToANodeThatLacksIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, "a:4150", usualIdentity, acceptAll)
		p := newProducer(t, s.address)
		p.SetDialer(dialScripts(s))
		if _, err := p.Cancel("t", "a"); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("got %v, want ErrUnsupported", err)
		}
		if err := p.Publish("t", []byte("x")); err != nil {
			t.Error(err)
		}
	})
}

func TestCancelFailsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newScript(t, "a:4150", cancelIdentity, answerCancel(nsq.FrameTypeError, "E_CANCEL_FAILED CANCEL failed no quorum"))
		b := newScript(t, "b:4150", cancelIdentity, answerCancel(nsq.FrameTypeResponse, "CANCEL running"))
		p := newProducer(t, a.address, b.address)
		p.SetDialer(dialScripts(a, b))
		if got, err := p.Cancel("t", "a"); got != Running || err != nil || p.Repeated() != 0 {
			t.Errorf("got %q, %v and %d repeated messages, want only running", got, err, p.Repeated())
		}
	})
}

func TestCancelWaitsForPublishesAtOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stored atomic.Bool
		a := newScript(t, "a:4150", cancelIdentity, answerCancel(nsq.FrameTypeResponse, "CANCEL cancelled"))
		b := newScript(t, "b:4150", cancelIdentity, func(x *scriptConn) {
			x.expect("PUB")
			x.body()
			time.Sleep(time.Second)
			stored.Store(true)
			x.ok()
		})
		p := newProducer(t, a.address, b.address)
		p.SetDialer(dialScripts(a, b))
		p.UseAllNodes()
		published := p.PublishAsync("t", []byte("x"), nil)
		if _, err := p.Cancel("t", "a"); err != nil || published != nil || !stored.Load() {
			t.Errorf("got %v and %v; the publish came first: %v", published, err, stored.Load())
		}
	})
}
