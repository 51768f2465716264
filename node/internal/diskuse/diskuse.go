// Package diskuse says what fills a data directory. Totals come from the files, so they agree with du. Disk queues have files of their own
// for each topic. Journals share theirs, so each is asked for the size of its topics, and what remains is shown as the journals' own.
//
// It only reads, and has no state.
package diskuse

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// The directories that a node makes. No other one is entered, because the data directory is by default the current one, which may be a
// user's home.
const (
	journalDir = "journal"
	raftDir    = "raft"
)

// followLink ends the path of a directory that may be a link to another disk.
const followLink = string(filepath.Separator)

// Measure breaks a data directory's size down by topic. own describes the journals that the node delivers from, and
// replicas those that it only follows. If topic is set, the disk queues of other topics are skipped.
func Measure(system files.System, dir, topic string, own, replicas []map[string]journal.Usage) (api.Disk, error) {
	dir = cmp.Or(dir, ".")
	disk := files.On(system)
	names, err := disk.Names(dir)
	if err != nil {
		return api.Disk{}, err
	}
	m := measure{topics: map[string]*api.TopicDisk{}}
	if e, err := disk.Usage(dir + followLink); err == nil { // the directory itself, without its files
		m.rest.Other = e.Size
	}
	queues := map[string]int64{}
	for _, file := range names {
		if topic != "" && file != journalDir && !strings.HasPrefix(file, topic) {
			continue
		}
		path := filepath.Join(dir, file)
		e, err := disk.Usage(path)
		switch name, isQueue := spool.QueueOf(file); {
		case err != nil: // files come and go
		case file == journalDir:
			m.addJournals(treeSize(disk, path+followLink), own, replicas)
		case file == raftDir:
			m.rest.Other += treeSize(disk, path+followLink)
		case isQueue && e.IsDir:
			queues[name] += treeSize(disk, path)
		case isQueue:
			queues[name] += e.Size
		default:
			m.rest.Other += e.Size
		}
	}
	for name, bytes := range queues {
		unread := min(bytes, spool.UnreadBytes(system, dir, name))
		queueTopic, _ := queue.SplitQueueName(name)
		m.add(queueTopic, api.TopicDisk{Waiting: unread})
		m.rest.Delivered += bytes - unread
	}
	return m.result(), nil
}

type measure struct {
	topics map[string]*api.TopicDisk
	rest   api.DiskRest
}

func (m *measure) add(topic string, use api.TopicDisk) {
	if m.topics[topic] == nil {
		m.topics[topic] = &api.TopicDisk{Topic: topic}
	}
	m.topics[topic].Add(use)
}

// addJournals attributes the journals' size on disk to their topics, and the remainder to overhead. If the topics add
// up to more, as on a compressing file system, they are scaled down in proportion.
func (m *measure) addJournals(size int64, own, replicas []map[string]journal.Usage) {
	var logical int64
	for _, j := range slices.Concat(own, replicas) {
		for _, u := range j {
			logical += u.Unfinished + u.Retained
		}
	}
	m.rest.Journals = size
	take := func(bytes int64) int64 {
		if logical > size {
			bytes = min(m.rest.Journals, int64(float64(bytes)*float64(size)/float64(logical)))
		}
		m.rest.Journals -= bytes
		return bytes
	}
	for _, j := range own {
		for name, u := range j {
			m.add(name, api.TopicDisk{Waiting: take(u.Unfinished), Retained: take(u.Retained), RetainedMessages: u.RetainedMessages, OldestRetained: u.OldestRetained})
		}
	}
	for _, j := range replicas {
		for name, u := range j {
			m.add(name, api.TopicDisk{Copies: take(u.Unfinished + u.Retained)})
		}
	}
}

func (m *measure) result() api.Disk {
	d := api.Disk{Total: m.rest.Bytes(), Topics: []api.TopicDisk{}, Rest: m.rest}
	for _, t := range m.topics {
		if t.Bytes() > 0 {
			d.Topics, d.Total = append(d.Topics, *t), d.Total+t.Bytes()
		}
	}
	slices.SortFunc(d.Topics, func(a, b api.TopicDisk) int {
		return cmp.Or(cmp.Compare(b.Bytes(), a.Bytes()), strings.Compare(a.Topic, b.Topic))
	})
	return d
}

// treeSize returns the space of a file, or of a directory with all below it. It ignores errors, because files come and go.
func treeSize(disk files.Volume, path string) int64 {
	e, _ := disk.Usage(path)
	bytes := e.Size
	if e.IsDir {
		names, _ := disk.Names(path)
		for _, name := range names {
			bytes += treeSize(disk, filepath.Join(path, name))
		}
	}
	return bytes
}
