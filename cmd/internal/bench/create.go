package bench

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

const createManual = `nsqmesh bench create creates topics with channels over HTTP.

usage: nsqmesh bench create [options]

    nsqmesh bench create --topics=10000 --channels=2 \
        --pid=$(pgrep -f 'nsqmesh serve')
        three requests per topic, one after the other

    nsqmesh bench create --conns=64 --topic=other
        64 clients at once: with raft, each request waits for a quorum

It runs until all are created, regardless of --seconds. The topics are not
deleted, so use a disposable server. Each is named --topic plus a number.
`

func (b *bench) createFlags(f *cli.Flags) {
	b.httpFlags(f, "an nsqd, or of a node's nsqd API")
	f.Add(&b.topic, "topic", "name prefix of the `topics`",
		cli.Texts(func(s string) bool { return names.ValidTopic(fmt.Sprint(s, b.topics)) }, "is invalid with a number appended: %q"))
	f.Add(&b.topics, "topics", "`number` of topics", cli.Positive)
	f.Add(&b.channels, "channels", "`number` of channels per topic", cli.NotNegative)
}

func (b *bench) create(ctx context.Context) error {
	b.result.Settings = map[string]int{"conns": b.conns, "channels": b.channels}
	if err := b.begin(); err != nil {
		return err
	}
	err := b.forEachHTTPConn(ctx, func(ctx context.Context, c *httpConn) error {
		for n := b.claimed.Add(1); n <= int64(b.topics) && ctx.Err() == nil; n = b.claimed.Add(1) {
			if err := b.createTopic(c, fmt.Sprint(b.topic, n)); err != nil {
				return err
			}
			b.done.Add(1)
		}
		return nil
	})
	took := b.elapsed()
	b.result.set("topics", float64(b.done.Load()))
	b.result.set("seconds", took.Seconds())
	b.result.set("requests_per_second", cli.PerSecond(b.done.Load()*int64(1+b.channels), took)) // one for the topic, one per channel
	_, failed := b.recordServer()
	return errors.Join(err, failed)
}

// createTopic creates a topic with channels c1, c2 and so on, with one request for each.
func (b *bench) createTopic(c *httpConn, topic string) error {
	topic = "topic=" + url.QueryEscape(topic)
	err := c.roundTrip(b.request("POST", "/topic/create?"+topic, ""))
	for i := 0; i < b.channels && err == nil; i++ {
		err = c.roundTrip(b.request("POST", fmt.Sprintf("/channel/create?%s&channel=c%d", topic, i+1), ""))
	}
	return err
}
