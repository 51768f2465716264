package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

const epochIdentity = `{"epochs":true}`

func answerPublishes(kind int32, answer string) func(*scriptConn) {
	return func(x *scriptConn) {
		for x.expect("PUB") {
			x.body()
			x.send(kind, answer)
		}
	}
}

func ignorePublishes(x *scriptConn) {
	for x.expect("PUB") {
		x.body()
	}
}

func TestEpochRisesWhenACommandIsLeftInDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		first    func(*scriptConn)
		patience time.Duration // of the first call
		want     int
	}{
		"no answer":                 {ignorePublishes, time.Hour, 1},
		"no answer, and not resent": {ignorePublishes, time.Second, 1},
		"an unknown outcome":        {answerPublishes(nsq.FrameTypeError, "E_PUB_FAILED PUB failed no quorum"), time.Hour, 1},
		"a refusal":                 {answerPublishes(nsq.FrameTypeError, "E_PUB_FAILED PUB failed draining"), time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newScript(t, "a:4150", epochIdentity, c.first)
				b := newScript(t, "b:4150", epochIdentity, answerPublishes(nsq.FrameTypeResponse, "OK"))
				p := newProducer(t, a.address, b.address)
				p.SetDialer(dialScripts(a, b))
				p.SetTimeout(5 * time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), c.patience)
				defer cancel()
				if err := p.WithContext(ctx).Publish("t", []byte("1")); err != nil && !errors.Is(err, context.DeadlineExceeded) {
					t.Fatal(err)
				}
				if err := p.Publish("t", []byte("2")); err != nil {
					t.Fatal(err)
				}
				for s, epoch := range map[*script]int{a: 0, b: c.want} {
					got := s.got()
					if got[0] != fmt.Sprintf("EPOCH %x %d", p.id, epoch) || slices.Contains(got[1:], got[0]) {
						t.Errorf("%s got %q, want epoch %d first, and once", s.address, got, epoch)
					}
				}
			})
		})
	}
}

func TestEpochIsNotSentWhereItMeansNothing(t *testing.T) {
	for identity, allNodes := range map[string]bool{usualIdentity: false, epochIdentity: true} {
		synctest.Test(t, func(t *testing.T) {
			s := newScript(t, "a:4150", identity, answerPublishes(nsq.FrameTypeResponse, "OK"))
			p := newProducer(t, s.address)
			p.SetDialer(dialScripts(s))
			if allNodes {
				p.UseAllNodes()
			}
			if err := p.Publish("t", []byte("x")); err != nil || !slices.Equal(s.got(), []string{"PUB t"}) {
				t.Errorf("%s got %q (%v)", identity, s.got(), err)
			}
		})
	}
}
