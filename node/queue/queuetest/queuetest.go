// Package queuetest lets the tests of whole nodes prepare files that only packages below node can write.
//
// This package is a part of the program and may change.
package queuetest

import (
	"errors"
	"log/slog"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// WriteDiskQueue puts messages of up to 100 bytes, due within an hour, into the files of a channel that no node has open.
func WriteDiskQueue(dir, topic, channel string, batch []message.Message) error {
	q := spool.Open(queue.QueueName(topic, channel), &spool.Options{
		Dir: dir, MaxMsgSize: 100, MaxDefer: time.Hour, OnUse: func(bool) {}, Health: new(spool.Health), Log: slog.Default(),
	}, func([]message.Message) {})
	return errors.Join(q.Put(batch), q.Close(nil))
}
