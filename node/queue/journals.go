package queue

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// journals holds a broker's journals: one for each durability, which it opens itself, and the replicated ones that this node leads. A
// node without durable topics has none.
type journals struct {
	dir  string
	log  *slog.Logger
	room func() bool

	opening sync.Mutex // held while one is opened; above mu; guards closed
	closed  bool

	mu      sync.Mutex // guards what follows
	all     map[string]openJournal
	targets map[int]string // the replicated journals that take publishes, by number of replicas
}

func newJournals(dir string, log *slog.Logger, room func() bool) *journals {
	return &journals{dir: dir, log: log, room: room, all: map[string]openJournal{}}
}

type openJournal struct {
	*journal.Journal
	safety policy.Safety
	own    bool // this node owns it
}

func (j openJournal) replicated() bool { return j.safety > policy.Safety(policy.Synced) }

// The journals that only this node has, by durability.
const (
	diskJournal  = "disk"
	fsyncJournal = "fsync"
)

var errNoJournal = errors.New("the journal of this durable topic is not available")

// load opens the local journals that exist on disk.
func (js *journals) load() error {
	for _, name := range []string{diskJournal, fsyncJournal} {
		if _, err := os.Stat(filepath.Join(js.dir, "journal", name)); err == nil {
			if _, err := js.get(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// opened returns the open journals, by name.
func (js *journals) opened() map[string]openJournal {
	js.mu.Lock()
	defer js.mu.Unlock()
	return maps.Clone(js.all)
}

// set adds a journal, or forgets one if j is empty.
func (js *journals) set(name string, j openJournal) {
	js.mu.Lock()
	defer js.mu.Unlock()
	if j.Journal == nil {
		delete(js.all, name)
	} else {
		js.all[name] = j
	}
}

func (js *journals) setTargets(targets map[int]string) {
	js.mu.Lock()
	defer js.mu.Unlock()
	js.targets = targets
}

// wanted returns the name of the journal for messages that are published under a policy. It is empty if they are not durable, or
// if this node leads no replicated journal that takes them.
func (js *journals) wanted(p *policy.Limits) string {
	switch {
	case p == nil:
	case p.Replicas > 1 && seeded.Sometimes(seeded.OneCopy, 1):
		return fsyncJournal
	case p.Replicas > 1:
		js.mu.Lock()
		defer js.mu.Unlock()
		if name := js.targets[p.Replicas]; js.all[name].replicated() {
			return name
		}
	case p.Durability == policy.OnDisk:
		return diskJournal
	case p.Durability == policy.Synced:
		return fsyncJournal
	}
	return ""
}

// get returns a journal, which it opens if only this node has it.
func (js *journals) get(name string) (*journal.Journal, error) {
	if j, ok := js.opened()[name]; ok {
		return j.Journal, nil
	}
	js.opening.Lock()
	defer js.opening.Unlock()
	if j, ok := js.opened()[name]; ok {
		return j.Journal, nil
	}
	if js.closed {
		return nil, ErrExiting
	}
	if name != diskJournal && name != fsyncJournal {
		return nil, errNoJournal
	}
	j, err := journal.Open(journal.Options{
		Dir: filepath.Join(js.dir, "journal", name), Lazy: name == diskJournal || seeded.Sometimes(seeded.SkipSync, 1), Room: js.room, Log: js.log,
	})
	if err != nil {
		return nil, err
	}
	durability := map[string]policy.Durability{diskJournal: policy.OnDisk, fsyncJournal: policy.Synced}[name]
	js.set(name, openJournal{j, policy.Safety(durability), true})
	return j, nil
}

// onlyDelivers reports whether this node leads a replicated journal without publishing to it.
func (js *journals) onlyDelivers(name string) bool {
	js.mu.Lock()
	defer js.mu.Unlock()
	return js.all[name].replicated() && !slices.Contains(slices.Collect(maps.Values(js.targets)), name)
}

// lessSafe reports whether a journal that is open here is less safe than a policy asks.
func (js *journals) lessSafe(j *journal.Journal, p *policy.Limits) bool {
	js.mu.Lock()
	defer js.mu.Unlock()
	for _, open := range js.all {
		if open.Journal == j {
			return open.safety < p.Safety()
		}
	}
	return false
}

// nameOf returns the name of the journal that a channel's cursor is in, or "" if another node now leads it.
func (js *journals) nameOf(cursor *journal.Cursor) string {
	for name, j := range js.opened() {
		if cursor.In(j.Journal) {
			return name
		}
	}
	return ""
}

// holding returns the names of the journals that contain a topic.
func (js *journals) holding(topic string) (all []string) {
	for name, j := range js.opened() {
		if j.Has(topic) {
			all = append(all, name)
		}
	}
	return all
}

// close closes the journals that only this node has.
func (js *journals) close() (failed error) {
	js.opening.Lock()
	defer js.opening.Unlock()
	js.closed = true
	for name, j := range js.local() {
		if err := j.Close(); err != nil {
			failed = errors.Join(failed, fmt.Errorf("close journal %s: %w", name, err))
		}
	}
	return failed
}

// local returns the journals that only this node has.
func (js *journals) local() map[string]openJournal {
	own := maps.Clone(js.opened())
	maps.DeleteFunc(own, func(_ string, j openJournal) bool { return j.replicated() })
	return own
}

// err returns why a journal refuses messages, or nil. A replicated one that cannot write is not this node's fault.
func (js *journals) err() error {
	for _, j := range js.local() {
		if err := j.Err(); err != nil {
			return err
		}
	}
	return nil
}

// topics adds the topics and channels that only the journals know, because the node ended before it wrote nsqd.dat.
func (js *journals) topics(known []metaTopic) []metaTopic {
	for _, j := range js.opened() {
		known = addTopics(known, j.Journal)
	}
	return known
}

// addTopics adds the topics and channels of a journal to a list.
func addTopics(known []metaTopic, j *journal.Journal) []metaTopic {
	for _, name := range j.Topics() {
		topic, only := SplitQueueName(name)
		if only != "" && j.Topic(name).Idle() {
			continue // it may have outlived its channel
		}
		i := slices.IndexFunc(known, func(m metaTopic) bool { return m.Name == topic })
		if i < 0 {
			i = len(known)
			known = append(known, metaTopic{Name: topic})
		}
		for _, channel := range j.Topic(name).Channels() {
			if !slices.ContainsFunc(known[i].Channels, func(c metaChannel) bool { return c.Name == channel }) {
				known[i].Channels = append(known[i].Channels, metaChannel{Name: channel})
			}
		}
	}
	return known
}

// JournalStats returns figures of the journals that only this node has, by durability.
func (b *Broker) JournalStats() map[string]journal.Stats {
	all := map[string]journal.Stats{}
	for name, j := range b.options.journals.local() {
		all[name] = j.Stats()
	}
	return all
}

// InspectJournals calls use with each journal of a stopped node, and its durability. It changes no file. The caller holds the lock of
// the data directory.
func InspectJournals(dataPath string, log *slog.Logger, use func(durability string, j *journal.Journal) error) error {
	for _, name := range []string{diskJournal, fsyncJournal} {
		dir := filepath.Join(dataPath, "journal", name)
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := journal.Inspect(dir, log, func(j *journal.Journal) error { return use(name, j) }); err != nil {
			return err
		}
	}
	return nil
}

// SplitQueueName returns the topic of a name in a journal, and the channel if the name is for messages of that channel only.
func SplitQueueName(name string) (topic, channel string) {
	if i := strings.IndexAny(name, ":;"); i >= 0 {
		return name[:i], name[i+1:]
	}
	return name, ""
}
