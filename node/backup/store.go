package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
)

// NotStored is the code of a node's answer to POST /restore if it has certainly stored nothing of the batch.
const NotStored = "NOT_STORED"

// mayBeStored reports whether a node may have stored a batch in spite of an error.
func mayBeStored(err error) bool { return codeOf(err) != NotStored }

// codeOf returns the code of a node's refusal, or "" for any other error.
func codeOf(err error) string {
	if answer, refused := errors.AsType[CodedError](err); refused {
		return answer.Code()
	}
	return ""
}

// walk reads the file. It calls onBatch with each batch of the chosen topics, and then onPart with that batch's records
// for each destination. The order is the same in every walk.
func (r *Restorer) walk(ctx context.Context, onBatch func(Topic, []Record), onPart func(Topic, destination, []Record) error) error {
	if err := r.walkOnce(ctx, false, onBatch, onPart); err != nil || !slices.ContainsFunc(r.backup.Topics, r.storesWaitingLast) {
		return err
	}
	return r.walkOnce(ctx, true, onBatch, onPart)
}

// storesWaitingLast reports whether the records of a paused topic's own queue need a second pass. The file mixes them
// with those that the channels already have, which must be stored first.
func (r *Restorer) storesWaitingLast(t Topic) bool {
	c := r.backup.Contents[t.Name]
	return t.Paused && c != nil && c.Waiting > 0 && c.Waiting < c.Messages
}

// walkOnce reads the file once for walk. The second pass has only the messages that wait in a paused topic and must be
// stored last; the first has all others.
func (r *Restorer) walkOnce(ctx context.Context, secondPass bool, onBatch func(Topic, []Record), onPart func(Topic, destination, []Record) error) error {
	if _, err := r.file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	routers, voids := map[string]*router{}, maps.Clone(r.backup.voids)
	head, _, err := Read(r.file, func(b Batch) error {
		if voids[b.Topic] > 0 { // the backup of this topic starts over later in the file, so this batch is obsolete
			if b.Voids() {
				voids[b.Topic]--
			}
			return nil
		}
		name := r.backup.newName[b.Topic]
		i, chosen := r.backup.index(name)
		if !chosen || r.backup.Contents[name] == nil {
			return ctx.Err()
		}
		t := r.backup.Topics[i]
		if routers[name] == nil {
			routers[name] = newRouter(t, r.inForce.For(name), len(r.before.nodes))
		}
		b.Records = slices.DeleteFunc(b.Records, func(one Record) bool { return secondPass != (one.Waiting && r.storesWaitingLast(t)) })
		r.backup.renameOrigins(b.Records)
		onBatch(t, b.Records)
		parts := routers[name].split(b.Records)
		for _, to := range slices.SortedFunc(maps.Keys(parts), oldestFirst) {
			if err := onPart(t, to, parts[to]); err != nil {
				return fmt.Errorf("store messages of topic %s: %w", name, err)
			}
		}
		return ctx.Err()
	})
	if err == nil && !head.Began.Equal(r.backup.Began) {
		err = errors.New("the file has changed meanwhile")
	}
	return err
}

// storeAll stores the messages that no earlier run has stored.
func (r *Restorer) storeAll(ctx context.Context) error {
	var messages, bytes int64
	report := func(_ Topic, records []Record) {
		for i := range records {
			messages, bytes = messages+1, bytes+int64(len(records[i].Body))
		}
		r.mesh.report(messages, bytes)
	}
	return r.walk(ctx, report, func(t Topic, to destination, records []Record) error {
		if tally := r.tallies[t.Name]; tally != nil {
			tally.walked += uint64(len(records))
			if tally.walked <= tally.storedEarlier {
				return nil
			}
		}
		return r.store(ctx, to, Batch{t.Name, records})
	})
}

// rerouteKey identifies the batches that go to another node together once their planned node has
// refused one. topic is set only if the topic has a home.
type rerouteKey struct {
	topic string
	node  int
}

// attemptsAtOneNode gives a node some seconds to create its journal, before other nodes get its batches.
const attemptsAtOneNode = 20

// store sends a batch to the planned node or, if that refuses, to the next ones. Later batches start at the one that
// accepted.
func (r *Restorer) store(ctx context.Context, to destination, b Batch) error {
	nodes := r.before.nodes
	key := rerouteKey{node: to.node}
	if r.inForce.For(b.Topic).Homed() {
		key.topic = b.Topic
	}
	s := &pendingBatch{restorer: r, to: to, batch: b, encoded: b.Append(nil)}
	attempts := 0
	err := r.mesh.retry(ctx, func() (failed error) {
		attempts++
		for i := range nodes {
			offset := (r.nodeOffset[key] + i) % len(nodes)
			err := s.offer(ctx, nodes[(to.node+offset)%len(nodes)].HTTP)
			if err == nil {
				r.nodeOffset[key] = offset
				return nil
			}
			failed = cmp.Or(failed, err)
			if hasHome := key.topic != ""; !hasHome && attempts < attemptsAtOneNode {
				break // retry the same node, which may still be creating its journal
			}
		}
		return failed
	})
	if s.unconfirmed && r.tallies[b.Topic] == nil { // offer could not check whether a failed try had stored the batch
		r.maybeTwice += int64(len(b.Records))
	}
	return err
}

// pendingBatch is a batch that is being sent, with its state between tries.
type pendingBatch struct {
	restorer *Restorer
	to       destination
	batch    Batch
	encoded  []byte

	// unconfirmed is set once a try has failed in such a way that a node may have stored the batch.
	unconfirmed bool
}

// offer sends the batch to a node, unless an earlier try turns out to have stored it. That can be checked only
// for a durable topic, which has a tally of its stored records.
func (s *pendingBatch) offer(ctx context.Context, address string) error {
	r := s.restorer
	if s.unconfirmed && r.tallies[s.batch.Topic] != nil {
		if arrived, err := r.hasArrived(ctx, s.batch.Topic, len(s.batch.Records)); arrived || err != nil {
			return err
		}
	}
	err := r.mesh.Client.Post(ctx, address, "/restore", s.to.query(), s.encoded, nil)
	s.unconfirmed = s.unconfirmed || (err != nil && mayBeStored(err))
	return err
}
