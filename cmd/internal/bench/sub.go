package bench

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// The channel counts as empty when no message has arrived for this long.
	emptyAfter   = 500 * time.Millisecond
	pollInterval = 20 * time.Millisecond
	// FINs are sent in one write when no more messages are buffered, or when they reach this many bytes.
	finBytes = 24 << 10
)

const subManual = `nsqmesh bench sub consumes waiting messages as fast as the server delivers them.

usage: nsqmesh bench sub [options]

    nsqmesh bench pub && nsqmesh bench sub
        consume and finish what was just published

    nsqmesh bench sub --conns=8 --rdy=200 --size=1000
        eight consumers, with up to 200 messages in flight each, of about 1000
        bytes

It stops when no message has arrived for half a second; that time is not
counted.
`

func (b *bench) subFlags(f *cli.Flags) {
	b.tcpFlags(f)
	f.Add(cli.Bytes(&b.size), "size", "`bytes` of a message, for the size of buffers only", cli.Positive)
	f.Add(&b.rdy, "rdy", "`messages` in flight to each connection; the server may allow fewer", cli.Positive)
	f.Add(&b.count, "count", "stop after this number of `messages`; 0 means no limit", cli.NotNegative)
}

// sub measures how fast consumers empty a channel. The clock stops at the last message, so the wait for more does not
// count.
func (b *bench) sub(ctx context.Context) error {
	b.result.Settings = map[string]int{"conns": b.conns, "rdy": b.rdy}
	conns, err := b.subscribeAll(ctx)
	if err != nil {
		return err
	}
	if err := b.begin(); err != nil {
		return err
	}
	timed, cancel := b.withTimeLimit(ctx)
	defer cancel()
	var last atomic.Int64 // arrival of the last message, relative to begin
	go b.stopWhenEmpty(timed, cancel, &last)
	err = b.forEachConn(timed, func(ctx context.Context, i int) error {
		if err := conns[i].ready(b.rdy); err != nil {
			return err
		}
		m := consumer{conn: conns[i], onBatch: func(messages int64) {
			b.done.Add(messages)
			last.Store(int64(b.elapsed()))
		}}
		return m.run(ctx)
	})
	if err == nil && b.done.Load() == 0 {
		return errors.New("no messages arrived: publish some with nsqmesh bench pub, on the same topic and channel")
	}
	return errors.Join(err, b.recordMessages(time.Duration(last.Load())))
}

func (b *bench) dial(ctx context.Context) (all []*benchConn, err error) {
	for range b.conns {
		c, err := b.dialServer(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

func (b *bench) subscribeAll(ctx context.Context) ([]*benchConn, error) {
	conns, err := b.dial(ctx)
	for _, c := range conns {
		if err = c.subscribe(b.topic, b.channel); err != nil {
			return nil, err
		}
	}
	return conns, err
}

// stopWhenEmpty calls cancel when no message has arrived for emptyAfter, or when --count is reached.
func (b *bench) stopWhenEmpty(ctx context.Context, cancel func(), lastArrival *atomic.Int64) {
	for sleep.For(ctx, pollInterval) {
		countReached := b.count > 0 && b.done.Load() >= b.count
		if countReached || b.elapsed()-time.Duration(lastArrival.Load()) > emptyAfter {
			cancel()
			return
		}
	}
}

// consumer finishes every message that it receives.
type consumer struct {
	conn      *benchConn
	onMessage func(body []byte)    // if not nil, gets every message
	onBatch   func(messages int64) // if not nil, gets the size of each batch of messages
}

// run consumes until ctx ends. It finishes the messages that arrived together with one write, to keep the client cheap.
func (m *consumer) run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { m.conn.Close() }) // unblocks reads and writes
	defer stop()
	fins := make([]byte, 0, finBytes+1024)
	for {
		var n int64
		fins = fins[:0]
		// Wait for one frame, and then read those that have already arrived, until fins is full.
		for first := true; first || (!m.conn.bufferEmpty() && len(fins) < finBytes); first = false {
			kind, data, err := m.conn.readFrame()
			switch {
			case err != nil && ctx.Err() != nil:
				return nil
			case err != nil:
				return err
			case kind != messageFrame || len(data) < messageHead+messageID:
				continue
			}
			n++
			fins = appendFin(fins, data)
			if m.onMessage != nil {
				m.onMessage(data[messageHead+messageID:])
			}
		}
		if n == 0 {
			continue
		}
		if _, err := m.conn.Write(fins); err != nil && ctx.Err() == nil {
			return explainConnError(err)
		}
		if m.onBatch != nil {
			m.onBatch(n)
		}
	}
}
