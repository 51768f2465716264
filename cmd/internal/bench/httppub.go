package bench

import (
	"context"
	"errors"
	"net/url"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

const httppubManual = `nsqmesh bench httppub publishes over HTTP, on connections that stay open.

usage: nsqmesh bench httppub [options]

    nsqmesh bench httppub --pid=$(pgrep -f 'nsqmesh serve')
        POST /pub of 200 bytes, from 16 connections that each wait for the
        answer

    nsqmesh bench httppub --batch=100
        POST /mpub of 100 lines

The topic and a channel are created first.
`

func (b *bench) httppubFlags(f *cli.Flags) {
	b.httpFlags(f, "an nsqd, or of a node's nsqd API")
	f.Add(&b.topic, "topic", "`topic` to use; remaining messages are not deleted", isTopic)
	f.Add(cli.Bytes(&b.size), "size", "`bytes` of a message", cli.Positive)
	f.Add(&b.batch, "batch", "`messages` in a request: 1 is /pub, more are lines of /mpub", cli.Positive)
	f.Add(&b.count, "count", "stop after this number of `messages`; 0 means no limit", cli.NotNegative)
}

// httppub measures publishing over HTTP: each connection repeats one request until the time is up or --count is
// reached.
func (b *bench) httppub(ctx context.Context) error {
	b.result.Settings = map[string]int{"conns": b.conns, "batch": b.batch, "size_bytes": b.size}
	c, err := b.dialHTTP(ctx)
	if err != nil {
		return err
	}
	err = b.createTopic(c, b.topic)
	c.Close()
	if err != nil {
		return err
	}
	if err := b.begin(); err != nil {
		return err
	}
	path, body := "/pub", benchBody(b.size)
	if b.batch > 1 {
		path, body = "/mpub", strings.Repeat(body+"\n", b.batch)
	}
	request := b.request("POST", path+"?topic="+url.QueryEscape(b.topic), body)
	err = b.forEachHTTPConn(ctx, func(ctx context.Context, c *httpConn) error {
		timed, cancel := b.withTimeLimit(ctx) // connecting does not count
		defer cancel()
		for timed.Err() == nil && b.claimBatches(1) > 0 {
			if err := c.roundTrip(request); err != nil {
				return err
			}
			b.done.Add(int64(b.batch))
		}
		return nil
	})
	return errors.Join(err, b.recordMessages(b.elapsed()))
}
