package handback

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// anyDelay keeps all due times. A node that reads them later applies its own limit.
const anyDelay = 100 * 365 * 24 * time.Hour

func (h *handBack) queueOptions() *spool.Options {
	return &spool.Options{
		Dir: h.DataPath, Disk: h.Disk, MaxBytesPerFile: stockFileSize, MaxMsgSize: StockMaxMsgSize, MaxDefer: anyDelay,
		OnUse: func(bool) {}, Health: new(spool.Health), Log: h.Log,
	}
}

// stageAll completes nsqd.dat, which lacks the newest names after a crash, and stages each of its queues.
func (h *handBack) stageAll(ctx context.Context) error {
	if err := h.checkAtRest(); err != nil {
		return err
	}
	var inJournals []queue.Names
	for _, s := range h.sources {
		inJournals = append(inJournals, durable.NamesIn(s.journal)...)
	}
	logs := map[string][]*journal.Topic{}
	for _, t := range h.logs() {
		h.result.Retained += t.Retained()
		if name := t.Name(); !name.Archive && !t.Idle() {
			logs[name.Topic] = append(logs[name.Topic], t)
			if name.Channel != "" {
				inJournals = append(inJournals, queue.Names{Topic: name.Topic, Channels: []string{name.Channel}})
			}
		}
	}
	all, err := queue.AddToMetadata(h.Disk, h.DataPath, inJournals)
	if err != nil {
		return err
	}
	if err := h.disk.MakeDir(h.stage); err != nil {
		return err
	}
	options := h.queueOptions()
	options.Listing = new(spool.Listing) // it only has to bridge the gaps that were there before
	for _, n := range all {
		for _, channel := range slices.Concat([]string{""}, n.Channels) {
			if !names.ValidTopic(n.Topic) || (channel != "" && !names.ValidChannel(channel)) { // nsqd skips it too
				continue
			}
			if err := h.stageQueue(ctx, options, n.Topic, channel, logs[n.Topic]); err != nil {
				return fmt.Errorf("hand back %s: %w", queue.QueueName(n.Topic, channel), err)
			}
		}
	}
	return nil
}

// stageQueue merges the disk queue of a channel, or else of the topic, with all its other messages.
func (h *handBack) stageQueue(ctx context.Context, o *spool.Options, topic, channel string, logs []*journal.Topic) error {
	q := spool.Stopped{Name: queue.QueueName(topic, channel), Options: o}
	if err := errors.Join(ctx.Err(), q.Repair()); err != nil {
		return err
	}
	p := parts{disk: q.Messages()}
	for _, t := range logs {
		switch t.Name().Channel {
		case "":
			p.beside = append(p.beside, h.counted(ctx, messagesOf(t, channel)))
		case channel:
			p.ahead = append(p.ahead, h.counted(ctx, messagesOf(t, channel)))
		}
	}
	if channel != "" {
		copies := spool.Stopped{Name: queue.FlightCopiesName(topic, channel), Options: o}
		p.beside = append(p.beside, copies.Messages())
		h.merged = append(h.merged, copies)
	}
	before := h.result
	gains, err := p.addToDisk()
	h.result.Messages, h.result.Deferred = before.Messages, before.Deferred // that was only a look
	if !gains || err != nil {
		return err
	}
	h.staged = append(h.staged, q)
	return q.Stage(h.stage, p.merged)
}

var errEnough = errors.New("no more messages are wanted")

// messagesOf returns the messages that a log has for a channel, or else for the topic itself.
func messagesOf(t *journal.Topic, channel string) messages {
	return func(yield func(message.Message, error) bool) {
		err := t.ReadQueue(channel, func(m message.Message) error {
			if message.MayBeInFlight(m.Attempts, m.Due) { // its consumer is gone, so it need not wait for its timeout
				m.Due = 0
			}
			if !yield(m, nil) {
				return errEnough
			}
			return nil
		})
		if err != nil && !errors.Is(err, errEnough) {
			yield(message.Message{}, err)
		}
	}
}

// counted adds the messages that pass to the result, and ends them with an error when ctx is done.
func (h *handBack) counted(ctx context.Context, from messages) messages {
	return func(yield func(message.Message, error) bool) {
		now := time.Now().UnixNano()
		for m, err := range from {
			h.result.Messages++
			h.result.LargestBody = max(h.result.LargestBody, len(m.Body))
			if m.Due > now {
				h.result.Deferred++
			}
			if !yield(m, errors.Join(err, ctx.Err())) {
				return
			}
		}
	}
}
