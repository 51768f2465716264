package bench

import (
	"context"
	"fmt"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

const fanoutManual = `nsqmesh bench fanout publishes to a topic with many channels, each of which gets
every message.

usage: nsqmesh bench fanout [options]

    nsqmesh bench fanout --channels=8 --count=400000
        a copy for each of eight channels

    for n in 1 2 4 8 16; do nsqmesh bench fanout --topic=fan$n --channels=$n \
        --count=200000 --output=json; done
        what one more channel costs

A message is counted once, however many channels get it. Nothing consumes the
messages, so they fill the server's memory and disk: choose --count with care.
`

func (b *bench) fanoutFlags(f *cli.Flags) {
	b.pubFlags(f)
	f.Lookup("channel").Usage = "prefix of the `channel` names; a number is appended"
	f.Add(&b.channels, "channels", "`number` of channels", cli.Positive)
}

func (b *bench) fanout(ctx context.Context) error {
	for i := range b.channels {
		if err := b.ensureChannel(ctx, fmt.Sprint(b.channel, i+1)); err != nil {
			return err
		}
	}
	err := b.publish(ctx)
	b.result.Settings["channels"] = b.channels
	return err
}
