package inspect

import (
	"net"
	"slices"
	"strconv"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// HoldForBackup returns the members, topics and journal contents that a backup needs from this node. It pins a snapshot
// of the journals under name, such as BACKUP.1, for the backup to read; an empty name pins nothing.
func (in *Inspector) HoldForBackup(name string) backup.State {
	in.o.Broker.AwaitSync()
	journals := in.o.Journals
	s := backup.State{
		ID: in.o.Registry.ID(), Moves: journals.Moves() + in.o.Broker.Moves(),
		Draining: in.o.Broker.Refusal() != nil, MaxMsgSize: in.o.MaxMsgSize, Policies: in.o.Policies(), Loads: true, HasDefaults: true,
	}
	for _, m := range in.o.Peers.Members() {
		if m.Remembered {
			s.Members = append(s.Members, backup.Member{ID: m.ID, Name: m.Name, Remembered: true, Sidecar: m.Sidecar})
			continue
		}
		if m.Self {
			s.Generation = m.Generation
		}
		s.Members = append(s.Members, backup.Member{
			ID: m.ID, Name: m.Name, HTTP: net.JoinHostPort(m.BroadcastAddress, strconv.Itoa(m.HTTPPort)),
			Alive: m.Alive, Local: in.o.Peers.HasLocalJournal(m.ID), Sidecar: m.NoReplicas,
		})
	}
	// The topics are listed before the snapshot, which then has any message that has left memory.
	s.Uncounted = in.o.Broker.Uncounted("", "")
	s.Topics = in.nonEphemeralTopics()
	s.Streams, s.Leads, s.Holds = journals.Hold(name)
	for i := range s.Streams {
		s.Streams[i].Journal = in.meshName(s.Streams[i].Journal)
	}
	return s
}

// nonEphemeralTopics lists for a backup the topics and channels that are not ephemeral, and whether each is paused. A local
// queue's state overrides the pauses that the registry records.
func (in *Inspector) nonEphemeralTopics() (all []backup.Topic) {
	for _, name := range slices.DeleteFunc(in.knownTopics(), names.Ephemeral) {
		one, paused := backup.Topic{Name: name}, map[string]bool{}
		for _, i := range in.o.Registry.Intents.IntentsOf(name) {
			if i.Kind == registry.Pause {
				paused[i.Channel] = i.Paused
			}
		}
		if t := in.o.Broker.FindTopic(name); t != nil {
			one.InMemory, paused[""] = t.NotDurable(), t.Paused()
			for _, c := range t.Channels() {
				paused[c.Name()] = c.Paused()
			}
		}
		one.Paused = paused[""]
		for _, channel := range slices.Compact(slices.Sorted(slices.Values(in.o.Channels(name)))) {
			one.Channels = append(one.Channels, backup.Channel{Name: channel, Paused: paused[channel]})
		}
		all = append(all, one)
	}
	return all
}

// BackupPage reads a page of messages for a backup from a stream that HoldForBackup has listed, starting at the message
// number first. It adds to each dead letter where it comes from.
func (in *Inspector) BackupPage(s backup.Stream, first uint64, bytes int) (backup.Page, error) {
	s.Journal = in.localName(s.Journal)
	page, err := in.o.Journals.ReadStream(s, first, bytes)
	for i := range page.Records {
		if l, known := in.o.Broker.LetterAt(page.Records[i].ID, page.Records[i].Timestamp); known {
			page.Records[i].Letter = &backup.Letter{
				Topic: l.Topic, Channel: l.Channel, Original: l.Original, Attempts: l.Attempts,
				Published: l.Published, Died: l.Died, TimedOut: l.After == queue.TimedOut,
			}
		}
	}
	return page, err
}
