package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// NotStored is the code of a node's answer to POST /restore if it has certainly stored nothing of the batch.
const NotStored = "NOT_STORED"

// place says where restored messages go, in the terms in which a drain hands them over.
type place struct {
	node    int
	channel string // gets them alone
	history bool   // they are only retained
}

// storeAll stores the messages of the backup.
func (r *restorer) storeAll(ctx context.Context, in io.Reader) error {
	topics := map[string]Topic{}
	for _, t := range r.backup.Topics {
		topics[t.Name] = t
	}
	head, _, err := Read(in, func(b Batch) error {
		t, kept := topics[b.Topic]
		if !kept { // it was deleted during the backup
			return nil
		}
		parts := r.split(t, b.Records)
		for _, to := range slices.SortedFunc(maps.Keys(parts), ownFirst) {
			if err := r.store(ctx, to, Batch{t.Name, parts[to]}); err != nil {
				return fmt.Errorf("store messages of topic %s: %w", t.Name, err)
			}
		}
		for i := range b.Records {
			r.done.Messages, r.done.Bytes = r.done.Messages+1, r.done.Bytes+int64(len(b.Records[i].Body))
		}
		r.mesh.report(r.done.Messages, r.done.Bytes)
		return nil
	})
	if err == nil && !head.Began.Equal(r.backup.Began) {
		err = errors.New("the file has changed meanwhile")
	}
	return err
}

// ownFirst sorts the messages of single channels before those of the topic, which are newer.
func ownFirst(a, b place) int {
	return cmp.Or(cmp.Compare(b.channel, a.channel), cmp.Compare(a.node, b.node))
}

// split finds the places of records. A message that all channels need alike is stored once, as if it were published. Any other goes to each
// channel that needs it, and to the history.
func (r *restorer) split(t Topic, records []Record) map[place][]Record {
	parts, retains := map[place][]Record{}, r.inForce.For(t.Name).Retains()
	exists := map[string]bool{}
	for _, c := range t.Channels {
		exists[c.Name] = true
	}
	firstNode := crc32.ChecksumIEEE([]byte(t.Name))
	for _, record := range records {
		pending := slices.DeleteFunc(record.Channels, func(p Pending) bool { return !exists[p.Channel] })
		node := int((uint64(firstNode) + uint64(record.Source)) % uint64(len(r.nodes)))
		add := func(to place, p Progress) {
			parts[to] = append(parts[to], Record{ID: record.ID, Timestamp: record.Timestamp, Body: record.Body, Progress: p, Letter: record.Letter})
		}
		alike := len(pending) > 0 && len(pending) == len(t.Channels) &&
			!slices.ContainsFunc(pending, func(p Pending) bool { return p.Progress != pending[0].Progress })
		switch {
		case record.Waiting:
			add(place{node: node}, record.Progress)
		case alike && !t.Paused && (record.Retained || !retains): // a paused topic would hold it back, and a retaining one would keep it
			add(place{node: node}, pending[0].Progress)
		default:
			for _, p := range pending {
				add(place{node: node, channel: p.Channel}, p.Progress)
			}
			if record.Retained && retains {
				add(place{node: node, history: true}, record.Progress)
			}
		}
	}
	return parts
}

// store sends a batch to the node of its place or, if that does not take it, to the next ones.
func (r *restorer) store(ctx context.Context, to place, b Batch) error {
	query := url.Values{"history": {strconv.FormatBool(to.history)}}
	if to.channel != "" {
		query.Set("channel", to.channel)
	}
	encoded, doubtful, attempts := b.Append(nil), false, 0
	err := r.mesh.retry(ctx, func() error {
		// A node may only be waiting for its new journal, and the messages of one source should stay together.
		node := r.nodes[(to.node+max(attempts-attemptsAtOneNode, 0))%len(r.nodes)]
		attempts++
		err := r.mesh.Client.Post(ctx, node.HTTP, "/restore", query, encoded, nil)
		if err == nil {
			r.nodes[to.node] = node // so that the next batch does not wait for the same node again
		}
		doubtful = doubtful || err != nil && !strings.Contains(err.Error(), NotStored)
		return err
	})
	if doubtful {
		r.done.MaybeTwice += int64(len(b.Records))
	}
	return err
}

const attemptsAtOneNode = 20
