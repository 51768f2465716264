package client

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

func TestDeferredMultiPublishPipelinesAndStopsAtAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t, "a:4150", usualIdentity, func(x *scriptConn) {
			for range 3 {
				x.expect("DPUB")
				x.body()
			}
			x.ok()
			x.send(nsq.FrameTypeError, "E_BAD_MESSAGE too big")
		}, func(x *scriptConn) {
			x.expect("PUB") // and not the third message
			x.body()
			x.ok()
		})
		p := newProducer(t, s.address)
		p.SetDialer(dialScripts(s))
		n, err := p.DeferredMultiPublish("t", time.Hour, bytes.Fields([]byte("a b c")))
		if n != 1 || err == nil || err.Error() != "E_BAD_MESSAGE too big" {
			t.Errorf("got %d and %v, want 1 and the node's error", n, err)
		}
		if err := p.Publish("t", []byte("d")); err != nil {
			t.Error(err)
		}
	})
}
