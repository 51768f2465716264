package node

import (
	"log/slog"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspeed"
	"github.com/nsqmesh/nsqmesh/node/internal/diskuse"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Disk is the manager of a node's disk, which decides who may write when free space is short.
type Disk = diskspace.Manager

// KeepDisk returns a Disk, which refuses writes when space runs short. measure returns bytes, or -1 if they are
// unknown.
func KeepDisk(measure func() (free, total int64), log *slog.Logger) *Disk {
	return diskspace.New(measure, log)
}

// NewDisk is KeepDisk without a log.
func NewDisk(measure func() (free, total int64)) *Disk { return KeepDisk(measure, nil) }

// DiskMonitor decides whether a node's disk is slow.
type DiskMonitor = diskspeed.Monitor

// MonitorDisk returns a DiskMonitor for the disk with the data directory dir. A nil disk is the real one.
func MonitorDisk(disk files.System, dir string, log *slog.Logger) *DiskMonitor {
	return diskspeed.New(disk, dir, log)
}

// DiskSpeedOf returns what the DiskMonitor of a member has announced.
func DiskSpeedOf(r *registry.Registry, member string) diskspeed.Speed {
	return diskspeed.Speed(r.NoteOf(member, registry.DiskNote))
}

// NeedsOwnJournal reports whether this node should keep leading on a slow disk, because the messages of a
// replicated topic belong here.
func (n *Node) NeedsOwnJournal() bool { return n.sender.NeedsOwnJournal() }

// avoidsLeading reports whether this node leaves the replicated journals to others, because it is a sidecar or
// has announced a slow disk. Messages that need replicas must then not wait here for one.
func (n *Node) avoidsLeading() bool {
	return n.o.Sidecar || DiskSpeedOf(n.registry, n.registry.ID()).IsSuspect()
}

// SharesFiles reports whether two queues have shared their files since the start, because the disk ignores case.
func (n *Node) SharesFiles() bool { return n.twins.Found() }

// DiskUse returns the response of GET /disk.
func (n *Node) DiskUse(topic string) (api.Disk, error) {
	own, copies := n.journalUsage()
	d, err := diskuse.Measure(n.o.Queues.volume, n.o.Queues.dir, topic, own, copies)
	d.Free, _ = n.o.Disk.Size()
	return d, err
}

// journalUsage describes the journals that this node delivers from, and those that it only has replicas of.
func (n *Node) journalUsage() (own, copies []map[string]journal.Usage) {
	if r := n.Replication.replicas; r != nil {
		own, copies = r.Usage()
	}
	return append(own, n.o.Queues.Journals.Usage()...), copies
}

// measureUse returns the bytes that each topic has on disk and, if it has a budget, in memory. The Disk enforces its
// limits by them.
func (n *Node) measureUse() (diskspace.Use, error) {
	own, copies := n.journalUsage()
	d, err := diskuse.Measure(n.o.Queues.volume, n.o.Queues.dir, "", own, copies)
	use := diskspace.Use{OnDisk: map[string]int64{}, InMemory: map[string]int64{}, Waiting: map[string]int64{}}
	use.Durable = slices.ContainsFunc(slices.Concat(own, copies), func(topics map[string]journal.Usage) bool { return len(topics) > 0 })
	for _, t := range d.Topics {
		use.OnDisk[t.Topic], use.Waiting[t.Topic] = t.Bytes(), t.Waiting
	}
	for _, t := range n.broker.Topics() {
		if p := t.Policy(); p != nil && p.Budget.Bytes > 0 {
			use.InMemory[t.Name()] = t.MemoryBytes()
		}
	}
	return use, err
}

// nextOverflow returns what the smallest publish to a topic would write to disk queues now.
func (n *Node) nextOverflow(topic string) (w overflow.Write) {
	if t := n.broker.FindTopic(topic); t != nil {
		w = t.NextOverflow()
	}
	return w
}

// leaveFullDisk is called after a publish was refused for lack of disk space. It schedules checks
// that may hand the journals that this node leads, and the topic's home, to nodes with more room.
func (n *Node) leaveFullDisk(topic string) {
	n.Replication.Look()
	n.homes.Review(topic)
}
