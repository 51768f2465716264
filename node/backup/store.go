package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// NotStored is the code of a node's answer to POST /restore if it has certainly stored nothing of the batch.
const NotStored = "NOT_STORED"

// mayBeStored reports whether a node may have stored a batch in spite of an error.
func mayBeStored(err error) bool {
	var answer CodedError
	return !errors.As(err, &answer) || answer.Code() != NotStored
}

// storeAll stores the messages of the backup.
func (r *restorer) storeAll(ctx context.Context, in io.Reader) error {
	topics := map[string]Topic{}
	for _, t := range r.backup.Topics {
		topics[t.Name] = t
	}
	placers := map[string]*placer{}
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
		if placers[t.Name] == nil {
			placers[t.Name] = newPlacer(t, r.backup.Contents[t.Name], r.inForce.For(t.Name), r.nodes, hasHome)
		}
		parts := placers[t.Name].split(b.Records)
		if placers[t.Name].expired {
			r.forecast.expiring[t.Name] = true
		}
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
			err = r.mesh.Client.Post(ctx, r.nodes[at.node].HTTP, "/restore", to.query(), encoded, nil)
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
