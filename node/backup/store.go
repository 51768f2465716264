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

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// NotStored is the code of a node's answer to POST /restore if it has certainly stored nothing of the batch.
const NotStored = "NOT_STORED"

// mayBeStored reports whether a node may have stored a batch in spite of an error.
func mayBeStored(err error) bool {
	var answer CodedError
	return !errors.As(err, &answer) || answer.Code() != NotStored
}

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
	voids := maps.Clone(r.backup.voids)
	head, _, err := Read(in, func(b Batch) error {
		if voids[b.Topic] > 0 {
			if b.Voids() {
				voids[b.Topic]--
			}
			return nil
		}
		t, kept := topics[b.Topic]
		if !kept || r.backup.Contents[b.Topic] == nil { // it was deleted during the backup
			return nil
		}
		hasHome := slices.ContainsFunc(r.inForce.Effective(t.Name), func(e policy.Effective) bool { return slices.Contains(homeSettings, e.Setting) })
		parts := r.split(t, b.Records, hasHome)
		for _, to := range slices.SortedFunc(maps.Keys(parts), ownFirst) {
			if err := r.store(ctx, t, to, parts[to], hasHome); err != nil {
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
func (r *restorer) split(t Topic, records []Record, hasHome bool) map[place][]Record {
	parts, limits := map[place][]Record{}, r.inForce.For(t.Name)
	exists := map[string]bool{}
	for _, c := range t.Channels {
		exists[c.Name] = true
	}
	firstNode := uint64(crc32.ChecksumIEEE([]byte(t.Name)))
	for _, record := range records {
		r.read[t.Name]++
		pending := slices.DeleteFunc(record.Channels, func(p Pending) bool { return !exists[p.Channel] })
		if hasHome {
			record.Source = 0
		}
		node := int((firstNode + uint64(record.Source)) % uint64(len(r.nodes)))
		add := func(to place, p Progress) {
			parts[to] = append(parts[to], Record{ID: record.ID, Timestamp: record.Timestamp, Body: record.Body, Progress: p, Letter: record.Letter})
		}
		// A paused topic would hold the message back, and one that retains would add it to the history. And since a channel delivers its own
		// messages first, none of a topic with keys may be shared if a later one is not.
		shared := len(pending) > 0 && len(pending) == len(t.Channels) && alike(pending) && !t.Paused && (record.Retained || !limits.Retains()) &&
			(limits.Key.IsZero() || r.read[t.Name] > r.backup.Contents[t.Name].uneven)
		switch {
		case record.Waiting:
			add(place{node: node}, record.Progress)
		case shared:
			add(place{node: node}, pending[0].Progress)
		default:
			for _, p := range pending {
				add(place{node: node, channel: p.Channel}, p.Progress)
			}
			if record.Retained && limits.Retains() {
				add(place{node: node, history: true}, record.Progress)
			} else if record.Retained && len(pending) == 0 {
				r.forecast.expiring[t.Name] = true
			}
		}
	}
	return parts
}

func alike(all []Pending) bool {
	return !slices.ContainsFunc(all, func(p Pending) bool { return p.Progress != all[0].Progress })
}

// detour names the messages that another node takes than the one of their place: those of a topic with a home, or all if topic is empty.
type detour struct {
	topic string
	node  int
}

// attemptsAtOneNode gives a node some seconds to found its journal, before others get its share.
const attemptsAtOneNode = 20

// store sends a batch to the node of its place or, if that does not take it, to the next ones.
func (r *restorer) store(ctx context.Context, t Topic, to place, records []Record, hasHome bool) error {
	b := Batch{t.Name, records}
	query := url.Values{"history": {strconv.FormatBool(to.history)}}
	if to.channel != "" {
		query.Set("channel", to.channel)
	}
	way := detour{node: to.node}
	if hasHome {
		way.topic = b.Topic
	}
	encoded, doubtful, attempts := b.Append(nil), false, 0
	err := r.mesh.retry(ctx, func() (err error) {
		attempts++
		for i := range r.nodes {
			further := (r.taker[way] + i) % len(r.nodes)
			at := to
			at.node = (to.node + further) % len(r.nodes)
			err = r.mesh.Client.Post(ctx, r.nodes[at.node].HTTP, "/restore", query, encoded, nil)
			if err == nil || mayBeStored(err) {
				r.forecast.add(t, at, records)
				doubtful = doubtful || err != nil
			}
			if err == nil {
				r.taker[way] = further
				break
			}
			if !hasHome && attempts < attemptsAtOneNode {
				break
			}
		}
		return err
	})
	if doubtful {
		r.done.MaybeTwice += int64(len(b.Records))
	}
	return err
}
