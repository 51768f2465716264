package bench

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// A connection has at most this many unanswered bytes, or one command if that is larger.
	maxUnansweredBytes = 4 << 20
	// How long to wait for outstanding answers at the end.
	answerGrace = 2 * time.Second
)

const pubManual = `nsqmesh bench pub publishes as fast as the server accepts messages.

usage: nsqmesh bench pub [options]

    nsqmesh bench pub --pid=$(pgrep -x nsqd)
        MPUBs of 200 messages of 200 bytes, 8 outstanding on each of 2
        connections

    nsqmesh bench pub --batch=1 --pipeline=64
        PUBs, 64 outstanding at a time

    nsqmesh bench pub --batch=1 --pipeline=1 --conns=50
        50 producers that wait for each answer

Only messages that the server has acknowledged with OK are counted. The channel
is created first, so that each message goes all the way into a channel's queue.
nsqmesh bench sub consumes the messages.
`

func (b *bench) pubFlags(f *cli.Flags) {
	b.tcpFlags(f)
	f.Add(cli.Bytes(&b.size), "size", "`bytes` of a message", cli.Positive)
	f.Add(&b.batch, "batch", "`messages` in an MPUB; 1 is PUB", cli.Positive)
	f.Add(&b.pipeline, "pipeline", "outstanding `commands` per connection", cli.Positive)
	f.Add(&b.count, "count", "stop after this number of `messages`; 0 means no limit", cli.NotNegative)
}

func (b *bench) pub(ctx context.Context) error {
	if err := b.ensureChannel(ctx, b.channel); err != nil {
		return err
	}
	return b.publish(ctx)
}

// ensureChannel creates the topic and a channel by subscribing briefly.
func (b *bench) ensureChannel(ctx context.Context, channel string) error {
	c, err := b.dialServer(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.subscribe(b.topic, channel)
}

// publish measures publishing over TCP: each connection pipelines copies of one prebuilt PUB or MPUB.
func (b *bench) publish(ctx context.Context) error {
	b.result.Settings = map[string]int{"conns": b.conns, "batch": b.batch, "size_bytes": b.size, "pipeline": b.pipeline}
	conns, err := b.dial(ctx)
	if err != nil {
		return err
	}
	command := appendMpub(nil, b.topic, benchBody(b.size), b.batch)
	if b.batch == 1 {
		command = appendPub(nil, b.topic, benchBody(b.size))
	}
	window := max(1, min(b.pipeline, maxUnansweredBytes/len(command)))
	commands := bytes.Repeat(command, window)
	if err := b.begin(); err != nil {
		return err
	}
	timed, cancel := b.withTimeLimit(ctx)
	defer cancel()
	err = b.forEachConn(timed, func(ctx context.Context, i int) error {
		p := publisher{bench: b, conn: conns[i], commands: commands, length: len(command), window: int64(window), answered: make(chan struct{}, 1)}
		return p.run(ctx)
	})
	return errors.Join(err, b.recordMessages(b.elapsed()))
}

// publisher sends the same command repeatedly, with up to window of them unanswered.
type publisher struct {
	bench    *bench
	conn     *benchConn
	commands []byte // window copies of the command
	length   int    // of one command
	window   int64

	sent     int64 // commands
	acked    atomic.Int64
	answered chan struct{} // capacity 1; signals that acked has risen
}

// run keeps up to p.window commands unanswered, and sends more whenever half are answered. When ctx ends or --count is
// reached, it waits for the remaining answers.
func (p *publisher) run(ctx context.Context) error {
	failed := make(chan error, 1)
	go func() { failed <- p.readAnswers() }()
	for ctx.Err() == nil {
		unanswered := p.sent - p.acked.Load()
		n := p.bench.claimBatches(p.window - unanswered)
		if n == 0 {
			break
		}
		if _, err := p.conn.Write(p.commands[:n*int64(p.length)]); err != nil {
			return p.explainWriteError(err, failed)
		}
		p.sent += n
		if err := p.await(ctx, p.sent-p.window/2, failed); err != nil {
			return err
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerGrace)
	defer cancel()
	return p.await(last, p.sent, failed)
}

// explainWriteError explains a failed write. It prefers the error that the server sent before closing the connection.
func (p *publisher) explainWriteError(err error, failed <-chan error) error {
	select {
	case answer := <-failed:
		return answer
	case <-time.After(answerGrace):
		return explainConnError(err)
	}
}

// claimBatches takes up to n batches out of --count, which all connections share, and returns how many it got. The last
// batch may exceed the count.
func (b *bench) claimBatches(n int64) int64 {
	if b.count == 0 {
		return n
	}
	batch := int64(b.batch)
	from := b.claimed.Add(n*batch) - n*batch
	return min(n, max(0, (b.count-from+batch-1)/batch))
}

// await waits until acked commands are answered, reading fails or ctx ends.
func (p *publisher) await(ctx context.Context, acked int64, failed <-chan error) error {
	for p.acked.Load() < acked {
		select {
		case <-p.answered:
		case err := <-failed:
			return err
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

func (p *publisher) readAnswers() error {
	for {
		var n int64
		// Wait for one answer, and count it together with all that have already arrived.
		for first := true; first || !p.conn.bufferEmpty(); first = false {
			kind, data, err := p.conn.readFrame()
			if err != nil {
				return err
			}
			if kind != answerFrame || string(data) != "OK" {
				return errors.New("the server answered " + strconv.Quote(string(data)) + " instead of OK")
			}
			n++
		}
		p.acked.Add(n)
		p.bench.done.Add(n * int64(p.bench.batch))
		sleep.Signal(p.answered)
	}
}
