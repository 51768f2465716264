package durable

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Load restores a batch of a backup. Each message is stored once, and is owed to the channels that its record names, or
// to all channels if it was still waiting in the topic.
func (t *Topic) Load(batch []message.Message, records []backup.Record) error {
	var byAll []journal.Owed
	owed := map[string][]journal.Owed{}
	for i, r := range records {
		if r.Waiting {
			byAll = append(byAll, journal.Owed{Index: i, Attempts: r.Attempts, Due: r.Due})
		}
		for _, p := range r.Channels {
			owed[p.Channel] = append(owed[p.Channel], journal.Owed{Index: i, Attempts: p.Attempts, Due: p.Due})
		}
	}
	for channel := range owed {
		if _, err := t.queue.Channel(channel); err != nil {
			return err
		}
	}
	return t.queue.AcceptThrough(batch, func(sink queue.Stream) queue.Stream { return &loader{sink.(*stream), byAll, owed} })
}

// loader is a stream for the publish of one batch of a backup.
type loader struct {
	*stream

	// byAll lists the messages that still waited in the topic, which every channel must get.
	byAll []journal.Owed

	// owed lists, by channel, the messages that the channel had not finished.
	owed map[string][]journal.Owed
}

func (l *loader) Publish(batch []message.Message, _ queue.Replaced) error {
	return l.stored.Load(batch, l.owedBy)
}

// owedBy returns the messages of the restored batch that a channel has yet to finish, in order.
func (l *loader) owedBy(channel string) []journal.Owed {
	all := slices.Concat(l.owed[channel], l.byAll)
	slices.SortStableFunc(all, func(a, b journal.Owed) int { return a.Index - b.Index })
	return slices.CompactFunc(all, func(a, b journal.Owed) bool { return a.Index == b.Index }) // a record may name a channel twice
}
