package transfer

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

var fullBatch = []message.Message{{Body: strings.Repeat("x", minPaced)}}

func TestPacerFillsALinkWithoutTimeouts(t *testing.T) {
	const batches, roundTrip, tick = 100, 300 * time.Millisecond, 50 * time.Millisecond
	for _, bytesPerSecond := range []float64{30e3, 1e6, 5e6} {
		synctest.Test(t, func(t *testing.T) {
			var sharing atomic.Int32
			send := func() error {
				began := time.Now()
				sharing.Add(1)
				for left := float64(minPaced); left > 0; time.Sleep(tick) {
					left -= bytesPerSecond * tick.Seconds() / float64(sharing.Load())
				}
				sharing.Add(-1)
				time.Sleep(roundTrip)
				if time.Since(began) > backlogTimeout {
					return errStalled
				}
				return nil
			}
			var p Pacer
			var queues sync.WaitGroup
			began := time.Now()
			for range batches {
				queues.Go(func() {
					if err := p.Send(t.Context(), fullBatch, send); err != nil {
						t.Errorf("at %v B/s: %v", bytesPerSecond, err)
					}
				})
			}
			queues.Wait()
			if took, least := time.Since(began).Seconds(), batches*minPaced/bytesPerSecond; took > 1.5*least {
				t.Errorf("at %v B/s it took %.0f s, where %.0f s suffice", bytesPerSecond, took, least)
			}
		})
	}
}

func TestBatchThatGivesUpLeavesItsPlace(t *testing.T) {
	var p Pacer
	first := p.enqueue(fullBatch)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if p.Send(ended, fullBatch, func() error { return nil }) == nil {
		t.Error("a batch went out of turn")
	}
	if p.end(first); p.underWay != 0 || len(p.waiting) != 0 {
		t.Errorf("%d bytes are under way, and %d batches wait", p.underWay, len(p.waiting))
	}
}

func TestPacerTrustsOnlyWhatTheLinkHasLatelyCarried(t *testing.T) {
	p := Pacer{underWay: maxPaced}
	for _, step := range []struct {
		took  time.Duration
		err   error
		limit int
	}{{0, ErrNoTarget, 0}, {quickBatch, nil, maxPaced}, {2 * quickBatch, nil, maxPaced / 2}, {backlogTimeout, errStalled, maxPaced / 4}} {
		if p.adapt(step.took, step.err); p.limit != step.limit {
			t.Errorf("%+v: the limit is %d", step, p.limit)
		}
	}
}
