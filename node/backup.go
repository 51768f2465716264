package node

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// BackupState describes this node for a backup or a restore. The caller adds the copies of replicated journals.
func (n *Node) BackupState() backup.State { return n.HoldForBackup("") }

// RenewBackup keeps the holds of a backup for another backup.HoldTime.
func (n *Node) RenewBackup(id string) { n.o.Queues.Journals.Holds.Renew(id) }

// ReleaseBackup ends the holds of a backup.
func (n *Node) ReleaseBackup(id string) { n.o.Queues.Journals.Holds.Release(id) }

// HoldForBackup is like BackupState, and keeps the streams as they are now, under a name of the form BACKUP.SURVEY.
func (n *Node) HoldForBackup(name string) backup.State {
	n.broker.AwaitSync()
	journals := n.o.Queues.Journals
	s := backup.State{ID: n.registry.ID(), Moves: journals.Moves() + n.broker.Moves(), Draining: !n.Ready(), MaxMsgSize: n.o.MaxMsgSize, Policies: n.Policies()}
	for _, m := range n.peers.Members() {
		if m.Remembered {
			s.Members = append(s.Members, backup.Member{ID: m.ID, Name: m.Name, Remembered: true})
			continue
		}
		if m.Self {
			s.Generation = m.Generation
		}
		s.Members = append(s.Members, backup.Member{
			ID: m.ID, Name: m.Name, HTTP: net.JoinHostPort(m.BroadcastAddress, strconv.Itoa(m.HTTPPort)),
			Alive: m.Alive, Old: m.Lacks(peers.BacksUp), Local: m.Can(peers.HasLocalJournal),
		})
	}
	s.Topics = n.lastingTopics() // before the streams: a message that has left memory is in one of them
	s.Streams, s.Leads, s.Holds = journals.Hold(name)
	for i := range s.Streams {
		s.Streams[i].Journal = n.inspector.MeshName(s.Streams[i].Journal)
	}
	return s
}

// lastingTopics returns the topics and channels that this node has or knows of, without the ephemeral ones.
func (n *Node) lastingTopics() (all []backup.Topic) {
	known := map[string]bool{}
	for _, name := range n.registry.View().Topics() {
		known[name] = true
	}
	for _, t := range n.broker.Topics() {
		known[t.Name()] = true
	}
	for _, name := range slices.DeleteFunc(slices.Sorted(maps.Keys(known)), names.Ephemeral) {
		one, paused := backup.Topic{Name: name}, map[string]bool{}
		for _, i := range n.registry.IntentsOf(name) {
			if i.Kind == registry.Pause {
				paused[i.Channel] = i.Paused
			}
		}
		if t := n.broker.FindTopic(name); t != nil {
			one.InMemory, paused[""] = t.NotDurable(), t.Paused()
			for _, c := range t.Channels() {
				paused[c.Name()] = c.Paused()
			}
		}
		one.Paused = paused[""]
		for _, channel := range slices.Compact(slices.Sorted(slices.Values(n.KnownChannels(name)))) {
			one.Channels = append(one.Channels, backup.Channel{Name: channel, Paused: paused[channel]})
		}
		all = append(all, one)
	}
	return all
}

// BackupPage reads a stream that BackupState has listed, from a number on.
func (n *Node) BackupPage(s backup.Stream, first uint64, bytes int) (backup.Page, error) {
	s.Journal = n.inspector.LocalName(s.Journal)
	page, err := n.o.Queues.Journals.ReadStream(s, first, bytes)
	for i := range page.Records {
		if l, known := n.broker.Letter(page.Records[i].ID); known {
			page.Records[i].Letter = &backup.Letter{
				Topic: l.Topic, Channel: l.Channel, Original: l.Original, Attempts: l.Attempts,
				Published: l.Published, Died: l.Died, TimedOut: l.After == queue.TimedOut,
			}
		}
	}
	return page, err
}

// ErrNotStored is wrapped by the errors of Restore after which nothing of the batch is stored.
var ErrNotStored = errors.New("not stored")

// Restore stores messages of a backup as it would those of a node that drains: for all channels of a topic that exists here, for one
// channel, or as history. They keep their ids, times and attempts.
func (n *Node) Restore(batch backup.Batch, channel string, history bool) error {
	b := transfer.Batch{Topic: batch.Topic, Channel: channel, History: history, Safety: n.Policies().For(batch.Topic).Safety()}
	var letters []queue.Letter
	for _, r := range batch.Records {
		b.Messages = append(b.Messages, message.Message{ID: r.ID, Timestamp: r.Timestamp, Attempts: r.Attempts, Due: r.Due, Body: r.Body})
		if l := r.Letter; l != nil {
			after := map[bool]queue.Outcome{false: queue.Requeued, true: queue.TimedOut}[l.TimedOut]
			letters = append(letters, queue.Letter{
				ID: r.ID, Topic: l.Topic, Channel: l.Channel, Original: l.Original, Attempts: l.Attempts,
				Published: l.Published, Died: l.Died, After: after,
			})
		}
	}
	r := n.restore(b, letters)
	if r.Fate == transfer.Refused || r.Fate == transfer.TryAnother {
		return fmt.Errorf("%w: %w", ErrNotStored, r.Err)
	}
	return r.Err
}

func (n *Node) restore(b transfer.Batch, letters []queue.Letter) transfer.Result {
	switch t := n.broker.FindTopic(b.Topic); {
	case t == nil:
		return transfer.Decline(queue.ErrTopicNotFound)
	case t.Away(): // the history too, because de-duplication finds its ids there
		return transfer.Decline(queue.ErrAway)
	case !durable.Of(t).Accepts():
		return transfer.Decline(errors.New("this node leads no journal for the topic yet"))
	}
	n.broker.LearnLetters(letters)
	n.sender.Origins.Share(b.Topic, letters)
	return n.receiveMoved(b)
}
