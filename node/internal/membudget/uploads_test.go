package membudget

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const (
	testBody      = 16 * SmallBody
	testAllowance = 6 * testBody
)

// pace returns how many bytes a client sends next, and after which pause.
type pace func(arrived int64) (int64, time.Duration)

func every(pause time.Duration) pace {
	return func(int64) (int64, time.Duration) { return SmallBody, pause }
}

// tricklesFrom is quick up to some bytes, and then sends one after each pause.
func tricklesFrom(bytes int64, pause time.Duration) pace {
	return func(arrived int64) (int64, time.Duration) {
		if arrived < bytes {
			return min(SmallBody, bytes-arrived), time.Millisecond
		}
		return 1, pause
	}
}

// crowd plays uploads, and counts their bytes by itself.
type crowd struct {
	*Uploads
	sync.WaitGroup
	ctx context.Context

	lock        sync.Mutex
	bytes, peak int64
}

func withCrowd(t *testing.T, test func(*testing.T, *crowd)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		c := &crowd{Uploads: NewUploads(testAllowance), ctx: ctx}
		test(t, c)
		stop()
		c.Wait()
		if held, waiting, _ := c.Stats(); held != 0 || waiting != 0 || c.turns != 0 || c.express != nil {
			t.Errorf("%d bytes, %d waits and %d turns are left", held, waiting, c.turns)
		}
		if c.peak > 2*testAllowance {
			t.Errorf("uploads held %d bytes of %d", c.peak, testAllowance)
		}
	})
}

func (c *crowd) count(bytes int64) {
	c.lock.Lock()
	defer c.lock.Unlock()
	c.bytes += bytes
	c.peak = max(c.peak, c.bytes)
}

func (c *crowd) send(size int64, next pace) error {
	ctx, abort := context.WithCancelCause(c.ctx)
	defer abort(nil)
	u, arrived := c.Begin(size, func() { abort(ErrStalled) }), int64(SmallBody)
	defer u.End()
	defer func() { c.count(SmallBody - arrived) }()
	for arrived < size {
		if !u.MayRead(arrived) {
			if err := u.Wait(c.ctx); err != nil {
				return err
			}
		}
		u.Resume()
		n, pause := next(arrived)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
		u.Pause()
		arrived += n
		c.count(n)
	}
	u.Complete(size)
	time.Sleep(10 * time.Millisecond)
	return nil
}

func TestAllUploadsThatKeepSendingComplete(t *testing.T) {
	withCrowd(t, func(t *testing.T, c *crowd) {
		random := rand.New(rand.NewPCG(1, 2))
		for range 200 {
			size, pause := (2+random.Int64N(15))*SmallBody, (stallTime-1)>>random.IntN(8)
			c.Go(func() {
				if err := c.send(size, every(pause)); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Second / 2)
		}
		c.Wait()
	})
}

func TestAnUploadMayExceedTheAllowance(t *testing.T) {
	withCrowd(t, func(t *testing.T, c *crowd) {
		if err := c.send(testAllowance+testBody, every(time.Second)); err != nil {
			t.Error(err)
		}
	})
}

func TestACrowdDelaysAQuickUploadByOneStallAtMost(t *testing.T) {
	for name, others := range map[string]pace{
		"stalled early":                tricklesFrom(3*SmallBody, time.Hour),
		"stalled before the last byte": tricklesFrom(testBody-1, time.Hour),
		"trickling":                    tricklesFrom(testBody-500, time.Second),
		"slow":                         every(3 * time.Second),
	} {
		t.Run(name, func(t *testing.T) {
			withCrowd(t, func(t *testing.T, c *crowd) {
				for range 60 {
					c.Go(func() { _ = c.send(testBody, others) })
				}
				for range 10 {
					time.Sleep(time.Second)
					began := time.Now()
					if err := c.send(testBody, every(time.Millisecond)); err != nil || time.Since(began) > stallTime+2*stallCheck {
						t.Errorf("got %v after %v", err, time.Since(began))
					}
				}
				if _, _, aborted := c.Stats(); (aborted == 0) != (name == "slow") {
					t.Errorf("%d were aborted", aborted)
				}
			})
		})
	}
}

func TestBatchesThatAreHeldUpLeaveRoomForSmallerUploads(t *testing.T) {
	withCrowd(t, func(t *testing.T, c *crowd) {
		for range 60 {
			c.Go(func() { _ = c.send(testBody, every(3*time.Second)) })
		}
		for range 20 {
			time.Sleep(time.Second)
			began := time.Now()
			if err := c.send(testBody/4, every(time.Millisecond)); err != nil || time.Since(began) >= stallCheck {
				t.Fatalf("got %v after %v", err, time.Since(began))
			}
		}
	})
}

func TestAStalledUploadIsAbortedOnlyForItsMemory(t *testing.T) {
	for holds, want := range map[int64]error{2 * SmallBody: nil, testAllowance/2 - 1: ErrStalled} {
		withCrowd(t, func(t *testing.T, c *crowd) {
			stored := c.Begin(testAllowance/2, func() { t.Error("an upload was aborted while it waited for the node") })
			defer stored.End()
			stored.Complete(testAllowance / 2)
			c.Go(func() {
				err := c.send(testAllowance/2, func(arrived int64) (int64, time.Duration) {
					if arrived > holds {
						return SmallBody, 0
					}
					return tricklesFrom(holds, time.Hour)(arrived)
				})
				if !errors.Is(err, want) {
					t.Errorf("a stall after %d bytes ended with %v, want %v", holds, err, want)
				}
			})
			time.Sleep(time.Minute)
			if err := c.send(testBody, every(0)); err != nil {
				t.Error(err)
			}
			c.Wait()
		})
	}
}
