package node

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// RenewBackup keeps the journal snapshots that HoldForBackup took under the name id for another
// backup.HoldTime.
func (n *Node) RenewBackup(id string) { n.o.Queues.Journals.Holds.Renew(id) }

// ReleaseBackup releases the snapshots of a backup.
func (n *Node) ReleaseBackup(id string) { n.o.Queues.Journals.Holds.Release(id) }

// HoldForBackup describes this node's data for GET /backup; the caller adds its replicas. A backup passes a name, under
// which the node keeps a snapshot of its journals. A restore passes none, and gets the node's limits instead.
func (n *Node) HoldForBackup(name string) backup.State {
	s := n.inspector.HoldForBackup(name)
	if name == "" {
		s.Target = n.restoreTarget()
	}
	return s
}

// restoreTarget returns the free space, limits and topics of this node, by which a restore decides whether a backup
// fits.
func (n *Node) restoreTarget() *backup.Target {
	n.policies.Apply() // waits until the topics follow the policies that the answer lists
	free, reserve := n.o.Disk.Space()
	target := &backup.Target{Room: max(free-reserve, 0), MaxTopics: n.o.MaxTopics, MaxTopicChannels: n.o.MaxTopicChannels}
	for _, t := range n.broker.Topics() {
		target.Topics = append(target.Topics, t.Name())
		if published, _ := t.Idle(); published > 0 {
			target.Published = append(target.Published, t.Name())
		}
	}
	return target
}

// BackupPage reads a page of a stream that HoldForBackup has listed. The page begins at the sequence
// number first, and bytes is its approximate size.
func (n *Node) BackupPage(s backup.Stream, first uint64, bytes int) (backup.Page, error) {
	return n.inspector.BackupPage(s, first, bytes)
}

// ErrNotStored is wrapped by the errors of Restore after which nothing of the batch is stored.
var ErrNotStored = errors.New("not stored")

// Restore stores messages of a backup as it would those of a node that drains: for all channels of a topic that exists here, for one
// channel, or as history. They keep their ids, times and attempts.
func (n *Node) Restore(batch backup.Batch, channel string, history bool) error {
	_, b, err := n.prepareRestore(batch)
	if err != nil {
		return notStored(err)
	}
	b.Channel, b.History = channel, history
	return restoreError(n.receiveMoved(b))
}

// RestoreLog appends messages of a backup to a durable topic, each once, with its state in every channel.
func (n *Node) RestoreLog(batch backup.Batch) error {
	t, b, err := n.prepareRestore(batch)
	if err != nil {
		return notStored(err)
	}
	if err := cmp.Or(n.checkBatch(b), n.checkSafety(b)); err != nil {
		return notStored(err)
	}
	allowIdleDeletes := n.broker.KeepIdle() // Load is no publish, so the topic may look idle meanwhile
	defer allowIdleDeletes()
	err = durable.Of(t).Load(b.Messages, batch.Records)
	if errors.Is(err, journal.ErrWaiting) {
		return notStored(err)
	}
	return restoreError(transfer.ResultOf(err))
}

// prepareRestore returns the topic and the messages of a backup's batch, if this node can take them now. It records
// which channels the dead letters among them came from, so that they can be sent back.
func (n *Node) prepareRestore(batch backup.Batch) (*queue.Topic, transfer.Batch, error) {
	b := transfer.Batch{Topic: batch.Topic, Safety: n.policies.For(batch.Topic).Safety()}
	if !n.intents.Doomed.AwaitBriefly(b.Topic, "") {
		return nil, b, ErrBeingDeleted
	}
	t := n.broker.FindTopic(b.Topic)
	if t == nil {
		return nil, b, queue.ErrTopicNotFound
	}
	if err := n.homes.Await(t); err != nil {
		return nil, b, err
	}
	switch {
	case t.Away(): // even retained messages must go to the home, because dedupe reads its ids from them
		return nil, b, queue.ErrAway
	case !durable.Of(t).Accepts():
		n.Replication.requestJournal(queue.ErrNotLeader)
		return nil, b, errors.New("this node leads no journal for the topic yet")
	}
	var letters []queue.Letter
	for _, r := range batch.Records {
		b.Messages = append(b.Messages, message.Message{ID: r.ID, Timestamp: r.Timestamp, Attempts: r.Attempts, Due: r.Due, Body: r.Body})
		if l := r.Letter; l != nil {
			after := map[bool]queue.Outcome{false: queue.Requeued, true: queue.TimedOut}[l.TimedOut]
			letters = append(letters, queue.Letter{
				ID: r.ID, Topic: l.Topic, Channel: l.Channel, Original: l.Original, Attempts: l.Attempts,
				Published: l.Published, Died: l.Died, After: after, InDefault: b.Topic == policy.DefaultDeadLetters,
			})
		}
	}
	n.broker.LearnLetters(letters)
	n.sender.Origins.Share(b.Topic, letters)
	return t, b, nil
}

func notStored(err error) error { return fmt.Errorf("%w: %w", ErrNotStored, err) }

// restoreError returns the error from storing a batch of a backup, or nil. It wraps ErrNotStored if
// the batch was refused before any write, so that a retry cannot create duplicates.
func restoreError(r transfer.Result) error {
	if r.Outcome == transfer.Refused || r.Outcome == transfer.TryAnother {
		return notStored(r.Err)
	}
	return r.Err
}
