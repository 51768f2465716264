package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

const (
	stampBytes   = 16 // at the start of a body: the run's id and the send time
	sendInterval = time.Millisecond
	// A message sent more than this after its due time was held up by the server; its latency counts from the due time plus this.
	maxSendDelay = 5 * time.Millisecond
	// After the last publish, consumers stop once no message has arrived for this long.
	arrivalGrace = 2 * time.Second
	// Memory for at most this many latencies is allocated in advance.
	maxPreallocated = 1 << 24
)

const latencyManual = `nsqmesh bench latency measures how long messages take from producer to consumer,
at a fixed rate.

usage: nsqmesh bench latency [options]

    nsqmesh bench latency --rate=20000
        one producer and one consumer

    nsqmesh bench latency --rate=100000 --conns=4 --size=1000 --seconds=60
        one producer and four consumers that share the channel

A rate that the server cannot keep up with measures how fast a queue grows, not
how fast the server is: nsqmesh bench pub measures the maximum rate. Messages
are sent every millisecond. If the server blocks the producer, the latency of
the delayed messages counts from when they were due, so that a stall shows in
all of them.
`

func (b *bench) latencyFlags(f *cli.Flags) {
	b.tcpFlags(f)
	least := fmt.Sprintf("%d at least", stampBytes)
	f.Add(cli.Bytes(&b.size), "size", "`bytes` of a message, "+least, cli.Within(stampBytes, math.MaxInt, "should be "+least))
	f.Add(&b.rate, "rate", "`messages` per second", cli.Positive)
	f.Add(&b.rdy, "rdy", "`messages` in flight to each connection; the server may allow fewer", cli.Positive)
}

// latency runs the producer and the consumers. The consumers stop after the producer, once all messages have arrived.
func (b *bench) latency(ctx context.Context) error {
	b.result.Settings = map[string]int{"conns": b.conns, "size_bytes": b.size, "rate_per_second": b.rate, "rdy": b.rdy}
	consumers, err := b.subscribeAll(ctx)
	if err != nil {
		return err
	}
	producer, err := b.dialServer(ctx)
	if err != nil {
		return err
	}
	if err := b.begin(); err != nil {
		return err
	}
	t := &latencyRun{bench: b, runID: rand.Uint64(), started: *b.started.Load()}
	consuming, stopConsumers := context.WithCancel(context.WithoutCancel(ctx))
	defer stopConsumers()
	seen := make(chan []time.Duration, b.conns)
	ended := make(chan error, 1)
	go func() {
		ended <- b.forEachConn(consuming, func(ctx context.Context, i int) error { return t.consume(ctx, consumers[i], seen) })
	}()
	err = t.publish(ctx, producer, ended)
	took := b.elapsed()
	if err == nil {
		err = t.awaitArrivals(ended)
	}
	stopConsumers()
	var all []time.Duration
	for range consumers {
		all = append(all, <-seen...)
	}
	slices.Sort(all)
	for name, percent := range map[string]float64{"p50": 50, "p99": 99, "p999": 99.9, "max": 100} {
		if len(all) > 0 {
			b.result.set("latency_"+name+"_us", float64(cli.Percentile(all, percent).Nanoseconds())/1e3)
		}
	}
	b.result.set("sent_messages", float64(t.sent))
	return errors.Join(err, b.recordMessages(took))
}

// latencyRun holds the state of one latency run. Times are relative to its start, on the monotonic clock.
type latencyRun struct {
	bench   *bench
	runID   uint64 // distinguishes this run's messages from older ones in the channel
	started time.Time
	sent    int64
}

// consume consumes until ctx ends, then sends the measured latencies to seen. A body begins with the id of its
// benchmark run and its send time; messages of other runs are ignored.
func (t *latencyRun) consume(ctx context.Context, c *benchConn, seen chan<- []time.Duration) error {
	expected := float64(t.bench.rate) * time.Duration(t.bench.seconds).Seconds()
	latencies := make([]time.Duration, 0, int(min(expected, maxPreallocated))) // growing it later would delay messages
	defer func() { seen <- latencies }()
	if err := c.ready(t.bench.rdy); err != nil {
		return err
	}
	m := consumer{conn: c, onMessage: func(body []byte) {
		if len(body) < stampBytes || binary.BigEndian.Uint64(body) != t.runID {
			return
		}
		latencies = append(latencies, time.Since(t.started)-time.Duration(binary.BigEndian.Uint64(body[8:])))
		t.bench.done.Add(1)
	}}
	return m.run(ctx)
}

// publish sends the due messages every sendInterval, until the time is up, ctx ends or the consumers stop.
func (t *latencyRun) publish(ctx context.Context, c *benchConn, ended <-chan error) error {
	ctx, cancel := t.bench.withTimeLimit(ctx)
	defer cancel()
	refused := make(chan error, 1)
	go func() {
		for {
			if _, _, err := c.readFrame(); err != nil {
				refused <- err
				return
			}
		}
	}()
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	var out []byte
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		case err := <-refused:
			return err
		case err := <-ended:
			return err
		}
		out = t.appendDue(out[:0])
		if _, err := c.Write(out); err != nil {
			return explainConnError(err)
		}
	}
}

// appendDue appends a PUB for each message that is due by now at --rate. Each body carries the run's id and the send
// time, capped at shortly after the due time, so that a server that stalls the sender cannot hide that delay.
func (t *latencyRun) appendDue(out []byte) []byte {
	b := t.bench
	filling := benchBody(b.size)
	for now := time.Since(t.started); ; t.sent++ {
		at := time.Duration(float64(t.sent) / float64(b.rate) * float64(time.Second))
		if at > now {
			return out
		}
		out = appendPub(out, b.topic, filling)
		body := out[len(out)-b.size:]
		binary.BigEndian.PutUint64(body, t.runID)
		binary.BigEndian.PutUint64(body[8:], uint64(min(time.Since(t.started), at+maxSendDelay)))
	}
}

// awaitArrivals waits until all sent messages have arrived, or none has for arrivalGrace.
func (t *latencyRun) awaitArrivals(ended <-chan error) error {
	before, since := t.bench.done.Load(), time.Now()
	for t.bench.done.Load() < t.sent && time.Since(since) < arrivalGrace {
		select {
		case <-time.After(pollInterval):
		case err := <-ended:
			return err
		}
		if done := t.bench.done.Load(); done != before {
			before, since = done, time.Now()
		}
	}
	return nil
}
