package main

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	publishers = 4
	consumers  = 2
	prefetch   = 1000                   // unacknowledged messages of a consumer
	rate       = 5000                   // messages a second, to measure latency
	warmUp     = 100                    // of these are not counted: a client may connect with its first one
	turn       = 500 * time.Millisecond // for which a system is published to in one step
	most       = 500_000                // messages that are published before the consumers come
	longest    = 10 * time.Second       // for consumers to take them
	silence    = 15 * time.Second       // more than a message in flight waits for another consumer after a crash
)

var errLost = errors.New("confirmed messages did not arrive")

// loadSteps returns the steps that publish and consume on an empty server, and add what that took.
func loadSteps(v *server, b broker, add func(column string, figures ...float64)) []func() error {
	var j *job // from its publishers to its consumers
	return []func() error{
		func() error { return latency(b, add) },
		func() error {
			both := newJob(mostSent, turn)
			both.ahead = 20 * prefetch
			return measureJob(v, add, "both", both, &both.arrived, func() error {
				return consume(b, both, consumers, func() error { return publish(b, both, 200, true) })
			})
		},
		func() error {
			j = newJob(most/2, turn)
			return measureJob(v, add, "publish", j, &j.confirmed, func() error { return publish(b, j, 64, false) })
		},
		func() error {
			j.count, j.until = j.sent+most/2, time.Now().Add(turn)
			return measureJob(v, add, "batches", j, &j.confirmed, func() error { return publish(b, j, 200, true) })
		},
		func() error {
			return measureJob(v, add, "consume", j, &j.arrived, func() error { return consume(b, j, consumers, nil) })
		},
	}
}

// latency publishes by the clock.
func latency(b broker, add func(column string, figures ...float64)) error {
	paced := newJob(0, 4*turn)
	paced.measureLatency(turn)
	if err := consume(b, paced, 1, func() error { return b.publish(paced, prefetch, false) }); err != nil {
		return fmt.Errorf("latency: %w", err)
	}
	took := paced.percentiles()
	if len(took) == 0 {
		return errors.New("latency: no message arrived in time")
	}
	add("latency", took[0].Seconds()*1000, took[1].Seconds()*1000)
	return nil
}

// measureJob adds how many messages a second a job publishes or consumes, and microseconds of the server's CPU for each.
func measureJob(v *server, add func(column string, figures ...float64), column string, j *job, count *atomic.Int64, work func() error) error {
	before, used, start := count.Load(), v.cpu(), time.Now()
	if err := work(); err != nil {
		return fmt.Errorf("%s: %w", column, err)
	}
	end := time.Now()
	if count == &j.arrived {
		end = time.Unix(0, j.last.Load())
	}
	n := float64(count.Load() - before)
	add(column, n/end.Sub(start).Seconds(), (v.cpuWhenQuiet()-used).Seconds()*1e6/n)
	return nil
}

// replay has messages consumed, and then delivered once more.
func replay(v *server, b broker, add func(column string, figures ...float64)) error {
	again, err := publishAndConsume(b, most)
	if err != nil {
		return err
	}
	return measureJob(v, add, "replay", again, &again.arrived, func() error {
		if err := b.(rewinder).rewind(); err != nil {
			return err
		}
		return consume(b, again, consumers, nil)
	})
}

// publishAndConsume publishes and consumes count messages. It returns a job that counts them when they are redelivered.
func publishAndConsume(b broker, count int64) (again *job, err error) {
	first := newJob(count, time.Hour)
	if err := publish(b, first, 200, true); err != nil {
		return nil, err
	}
	for first.missing() > 0 { // a slow one needs several times
		if err := consume(b, first, consumers, nil); err != nil {
			return nil, err
		}
	}
	again = newJob(0, 0)
	again.id = first.id
	again.confirmed.Store(first.confirmed.Load())
	return again, nil
}

// publishStats holds the figures of one publisher that waits for each answer while others publish as fast as they can.
type publishStats struct {
	wait   time.Duration // for an answer; 99 % take less
	memory int64         // most bytes that the server had
	rate   float64       // messages a second that all have published
}

func (c publishStats) String() string {
	return fmt.Sprintf("99 %% of publishes take less than %s ms; %s messages/s, %d MB", formatNumber(c.wait.Seconds()*1000), formatNumber(c.rate),
		c.memory>>20)
}

// measureDuringReplay replays messages while others are published and consumed. It returns the figures before and during the replay.
func measureDuringReplay(v *server, b broker, count int64) (before, meanwhile publishStats, err error) {
	past, can := b.(rewinder)
	if !can {
		return before, meanwhile, errors.New("this broker cannot replay messages")
	}
	again, err := publishAndConsume(b, count)
	if err != nil {
		return before, meanwhile, err
	}
	err = consume(b, again, consumers, func() error {
		defer again.confirmed.Store(0) // the newer messages need not all be consumed
		end := time.Now().Add(longest)
		if before, err = publishUnderLoad(v, b, func() bool { return time.Now().After(end) }); err != nil {
			return err
		}
		if err := past.rewind(); err != nil {
			return err
		}
		end = time.Now().Add(30 * longest)
		meanwhile, err = publishUnderLoad(v, b, func() bool { return again.missing() == 0 || time.Now().After(end) })
		if n := again.missing(); err == nil && n > 0 {
			err = fmt.Errorf("%d messages were not redelivered", n)
		}
		return err
	})
	return before, meanwhile, err
}

func publishUnderLoad(v *server, b broker, over func() bool) (c publishStats, err error) {
	others, one := newJob(mostSent, time.Hour), newJob(mostSent, time.Hour)
	one.turns = []time.Duration{}
	errs := make(chan error, 2)
	start := time.Now()
	go func() { errs <- publish(b, others, 200, true) }()
	go func() { errs <- b.publish(one, 1, false) }()
	for ; !over() && len(errs) == 0; time.Sleep(50 * time.Millisecond) {
		c.memory = max(c.memory, v.memory())
	}
	others.end()
	one.end()
	c.rate = float64(others.confirmed.Load()+one.confirmed.Load()) / time.Since(start).Seconds()
	err = errors.Join(<-errs, <-errs)
	slices.Sort(one.turns)
	if n := len(one.turns); n > 0 {
		c.wait = one.turns[n*99/100]
	}
	return c, err
}

// countLostInCrash kills a server while a consumer has messages that it has not acknowledged, starts it again, and counts the confirmed messages
// that no consumer gets. Of a cluster it kills the leader, for good.
func countLostInCrash(v *server, b broker, restart func() (broker, error)) (lost int64, err error) {
	before := newJob(10*prefetch, 3*time.Second)
	if err := publish(b, before, 64, false); err != nil {
		return 0, err
	}
	before.hold = make(chan struct{})
	stop, err := b.consume(before, firstSubscription)
	if err != nil {
		return 0, err
	}
	for end := time.Now().Add(patience); before.held.Load() == 0 && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(time.Second) // the others of the first thousand
	if c, is := b.(cluster); is {
		v.killGroup(c.leader)
		restart = func() (broker, error) { time.Sleep(silence); return c.other, nil } // for an election
	} else {
		v.kill()
	}
	close(before.hold)
	go stop() // some clients wait for their server
	if b, err = restart(); err != nil {
		return 0, fmt.Errorf("start after kill -9: %w", err)
	}
	after := newJob(0, 0)
	after.id, after.crashed = before.id, true
	after.confirmed.Store(before.confirmed.Load())
	if err := consume(b, after, 1, nil); err != nil && !errors.Is(err, errLost) {
		return 0, err
	}
	return after.missing(), nil
}

func publish(b broker, j *job, window int, batch bool) (err error) {
	errs := make(chan error)
	for range publishers {
		go func() { errs <- b.publish(j, window, batch) }()
	}
	for range publishers {
		err = errors.Join(err, <-errs)
	}
	return err
}

// consume starts conns consumers for each subscription, calls beside, and stops them when all confirmed messages have arrived or time is up.
func consume(b broker, j *job, conns int, beside func() error) error {
	var stopping sync.WaitGroup
	defer stopping.Wait()
	for _, s := range slices.Repeat(subscriptions(j.topics, j.groups), conns) {
		stop, err := b.consume(j, s)
		if err != nil {
			return err
		}
		defer stopping.Go(stop) // all at once, because one may take a second
	}
	if beside != nil {
		if err := beside(); err != nil {
			return err
		}
	}
	return j.awaitArrivals(longest)
}
