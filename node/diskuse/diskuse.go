// Package diskuse says what fills a data directory. Totals come from the files, so they agree with du. Disk queues have files of their own
// for each topic. Journals share theirs, so each is asked for the size of its topics, and what remains is shown as the journals' own.
//
// It only reads, and has no state.
//
// This package is a part of the program and may change.
package diskuse

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/spool"
)

// The directories that a node makes. No other one is entered, because the data directory is by default the current one, which may be a
// user's home.
const (
	journalDir = "journal"
	raftDir    = "raft"
)

// Measure divides a data directory. own and copies describe the journals that the node delivers from, and those that it only has copies of.
// With a topic it leaves out the disk queues of all others, of which there may be thousands.
func Measure(dir, topic string, own, copies []map[string]journal.Usage) (api.Disk, error) {
	dir = cmp.Or(dir, ".")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return api.Disk{}, err
	}
	m := measure{topics: map[string]*api.TopicDisk{}}
	if info, err := os.Stat(dir); err == nil {
		m.rest.Other = allocated(info)
	}
	queues := map[string]int64{}
	for _, e := range entries {
		if topic != "" && e.Name() != journalDir && !strings.HasPrefix(e.Name(), topic) {
			continue
		}
		info, err := e.Info()
		switch name, isQueue := spool.QueueOf(e.Name()); {
		case err != nil: // files come and go
		case e.Name() == journalDir:
			m.addJournals(treeSize(filepath.Join(dir, e.Name())), own, copies)
		case e.Name() == raftDir:
			m.rest.Other += treeSize(filepath.Join(dir, e.Name()))
		case isQueue:
			queues[name] += allocated(info)
		default:
			m.rest.Other += allocated(info)
		}
	}
	for name, bytes := range queues {
		unread := min(bytes, spool.UnreadBytes(dir, name))
		of, _ := queue.SplitQueueName(name)
		m.add(of, api.TopicDisk{Waiting: unread})
		m.rest.Delivered += bytes - unread
	}
	return m.result(), nil
}

type measure struct {
	topics map[string]*api.TopicDisk
	rest   api.DiskRest
}

func (m *measure) add(topic string, share api.TopicDisk) {
	if m.topics[topic] == nil {
		m.topics[topic] = &api.TopicDisk{Topic: topic}
	}
	m.topics[topic].Add(share)
}

// addJournals divides the size of all journals. On a file system that compresses, their topics are larger than that, and share it in
// proportion.
func (m *measure) addJournals(size int64, own, copies []map[string]journal.Usage) {
	var logical int64
	for _, j := range slices.Concat(own, copies) {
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
	for _, j := range copies {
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

// treeSize returns the space of a directory with all below it. The directory itself may be a link to another disk.
func treeSize(dir string) (bytes int64) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(_ string, e fs.DirEntry, err error) error {
		if err == nil {
			if info, err := e.Info(); err == nil {
				bytes += allocated(info)
			}
		}
		return nil // files come and go
	})
	return bytes
}
