package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

// A calendar is a mesh with three replicas of scheduled jobs, which are rescheduled and cancelled while other jobs flow.
type calendar struct {
	server
	jobs      int
	home      meshNode
	cluster   cluster
	producer  *nsq.Producer
	delivered chan struct{}
	samples   map[string][]time.Duration
}

const (
	fewJobs       = 1000
	calendarTurns = 10
	changesInTurn = 200
	movesInBurst  = 5000
)

var calendarRows = []string{"a reschedule", "a cancel", "a delivery meanwhile", "a pipelined reschedule"}

// measureScheduled prints what a reschedule and a cancel cost among few and many jobs, and what the ids of the many cost.
func measureScheduled(w io.Writer, jobs int) error {
	few, many := &calendar{jobs: fewJobs}, &calendar{jobs: jobs}
	for _, c := range []*calendar{few, many} {
		defer c.end()
		if err := c.fill(); err != nil {
			return err
		}
	}
	for range calendarTurns {
		if err := errors.Join(few.takeTurn(), many.takeTurn()); err != nil {
			return err
		}
	}
	fmt.Fprintf(w, "\n| mean and longest time in µs | among %d | among %d | ratio |\n|---|---|---|---|\n", few.jobs, many.jobs)
	for _, row := range calendarRows {
		fmt.Fprintf(w, "| %s | %s | %s | %.2f |\n", row, few.cell(row), many.cell(row), many.mean(row).Seconds()/few.mean(row).Seconds())
	}
	bytes, err := many.bytesOfID()
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "\nAn id takes %d bytes of heap.\n", bytes)
	for _, c := range []*calendar{few, many} {
		began := time.Now()
		if err := c.failOver(); err != nil {
			return err
		}
		fmt.Fprintf(w, "Among %d jobs, the first publish ends %.1f s after the leader is killed.\n", c.jobs, time.Since(began).Seconds())
	}
	return nil
}

func (c *calendar) fill() error {
	c.settings, c.samples, c.delivered = `,"max-defer":"30d"`, map[string][]time.Duration{}, make(chan struct{}, 1)
	b, err := c.start(systems[0], copies)
	if err != nil {
		return err
	}
	c.cluster = b.(cluster)
	c.home = c.cluster.broker.(meshNode)
	if err := errors.Join(c.setReplace("/id"), c.connect()); err != nil {
		return err
	}
	return c.scheduleAll(c.jobs, func(i int) int { return i })
}

func (c *calendar) setReplace(field string) error {
	return post(c.home.web+"/policy/set?pattern=bench", `{"home":"n0","replace":"`+field+`"}`)
}

func (c *calendar) connect() (err error) {
	config := nsq.NewConfig()
	config.OutputBufferSize = -1
	config.Logger = nil
	if c.producer, err = nsq.NewProducer(c.home.address, config); err != nil {
		return err
	}
	consumer, err := nsq.NewConsumer("bench", "c", config)
	if err != nil {
		return err
	}
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { c.delivered <- struct{}{}; return nil }))
	return consumer.ConnectToNSQD(c.home.address)
}

// reminder returns a body of 200 bytes.
func reminder(id int) []byte { return fmt.Appendf(nil, `{"id":"job-%09d","text":"%168s"}`, id, "") }

func someDays() time.Duration { return 24*time.Hour + rand.N(28*24*time.Hour) }

// scheduleAll publishes jobs without waiting for each.
func (c *calendar) scheduleAll(count int, id func(i int) int) (err error) {
	const window = 256
	done := make(chan *nsq.ProducerTransaction, window)
	for i := 0; i < count+window && err == nil; i++ {
		if i >= window {
			err = (<-done).Error
		}
		if i < count && err == nil {
			err = c.producer.DeferredPublishAsync("bench", someDays(), reminder(id(i)), done)
		}
	}
	return err
}

func (c *calendar) schedule(at meshNode, id int) error {
	return post(at.web+"/pub?topic=bench&defer="+strconv.FormatInt(someDays().Milliseconds(), 10), string(reminder(id)))
}

func (c *calendar) takeTurn() error {
	var flowing sync.WaitGroup
	var deliveries []time.Duration
	var deliveryErr error
	stop := make(chan struct{})
	flowing.Go(func() { deliveries, deliveryErr = c.flow(stop) })
	err := c.change()
	close(stop)
	flowing.Wait()
	c.samples["a delivery meanwhile"] = append(c.samples["a delivery meanwhile"], deliveries...)
	return errors.Join(err, deliveryErr, c.sample("a pipelined reschedule", movesInBurst, func() error {
		return c.scheduleAll(movesInBurst, func(int) int { return rand.N(c.jobs) })
	}))
}

// change reschedules and cancels random jobs, one at a time, and schedules the cancelled ones again.
func (c *calendar) change() (err error) {
	for i := 0; i < changesInTurn && err == nil; i++ {
		rescheduled, cancelled := rand.N(c.jobs), rand.N(c.jobs)
		err = errors.Join(
			c.sample("a reschedule", 1, func() error { return c.schedule(c.home, rescheduled) }),
			c.sample("a cancel", 1, func() error { return post(fmt.Sprintf("%s/cancel?topic=bench&id=job-%09d", c.home.web, cancelled), "") }),
			c.schedule(c.home, cancelled))
	}
	return err
}

// flow publishes jobs that are due at once, and returns how long each took to reach the consumer.
func (c *calendar) flow(stop <-chan struct{}) (took []time.Duration, _ error) {
	for {
		select {
		case <-stop:
			return took, nil
		case <-time.After(10 * time.Millisecond):
		}
		began := time.Now()
		if err := c.producer.Publish("bench", reminder(c.jobs)); err != nil {
			return nil, err
		}
		select {
		case <-c.delivered:
			took = append(took, time.Since(began))
		case <-time.After(silence):
			return nil, errors.New("a job was not delivered")
		}
	}
}

func (c *calendar) sample(row string, operations int, do func() error) error {
	began := time.Now()
	err := do()
	c.samples[row] = append(c.samples[row], time.Since(began)/time.Duration(operations))
	return err
}

func (c *calendar) mean(row string) (sum time.Duration) {
	for _, d := range c.samples[row] {
		sum += d
	}
	return sum / time.Duration(len(c.samples[row]))
}

func (c *calendar) cell(row string) string {
	return fmt.Sprintf("%d, %d", c.mean(row).Microseconds(), slices.Max(c.samples[row]).Microseconds())
}

// bytesOfID compares the leader's heap with and without the setting. It also checks that no job is missing or doubled.
func (c *calendar) bytesOfID() (int, error) {
	with, err := c.home.settledStats()
	if err := errors.Join(err, c.setReplace("off")); err != nil {
		return 0, err
	}
	if n := with.Topics[0].Channels[0].Deferred; n != int64(c.jobs) {
		return 0, fmt.Errorf("%d jobs are scheduled, want %d", n, c.jobs)
	}
	without, err := c.home.settledStats()
	if err := errors.Join(err, c.setReplace("/id")); err != nil {
		return 0, err
	}
	return int(with.Memory.HeapInUseBytes-without.Memory.HeapInUseBytes) / c.jobs, c.schedule(c.home, 0)
}

func (c *calendar) failOver() error {
	if err := c.cluster.leader.Process.Kill(); err != nil {
		return err
	}
	return retry(func() error { return c.schedule(c.cluster.other.(meshNode), 0) })
}
