package durable_test

import (
	"context"
	"log/slog"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/move"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Package move imports this one, so only an external test can give the test brokers their movers.
func init() {
	durable.NewMover = func(b *queue.Broker, js *durable.Journals) func(context.Context) {
		log := slog.New(slog.DiscardHandler)
		return move.New(move.Options{
			AvoidsLeading: func() bool { return false },
			Broker:        b, Journals: js, Log: log, Peers: peers.New(nil, registry.New(registry.Options{ID: js.Mesh.Node(), Log: log}, nil)),
			Space:        func() (free, reserve int64) { return 1 << 40, 0 },
			ShareDeletes: func(context.Context, string, string, []string) error { return nil },
			Open:         func(topic string, _ ...string) (*queue.Topic, error) { return b.Topic(topic) },
			PassOrigins:  func(context.Context, peers.Member, string, []message.Message) error { return nil },
		}).Run
	}
}
