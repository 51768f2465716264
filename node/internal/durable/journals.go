// Package durable joins queues and journals: it makes a journal the Stream that a topic writes to, and
// the Store that a channel reads.
//
// A node has a local journal for each durability, and leads some replicated ones. A topic has a stream
// in the journal that its policy asks for, which is its sink, and in each other one that still has
// messages of it. Each channel that is not ephemeral has a cursor in each stream.
//
//	journals.go   the journals of a node, and which one a policy asks for
//	topic.go      opens and closes the streams and cursors of a topic
//	stream.go     a topic's messages in one journal, as a queue.Stream
//	cursor.go     a channel's position in a stream, as a queue.JournalStore
//	failover.go   attaches and detaches replicated journals
//	takenover.go  max-depth in a journal of another node
//	deletes.go    applies the deletes that a journal has missed
//	late.go       makes dead letters of the messages that are newer than such a delete
//	log.go        a stream with its cursors, for package move
//	part.go       all that a journal has of a topic, for package homes
//	dedupe.go     the window of recent ids
//	replace.go    replaces, reschedules and cancels jobs
//	ticks.go      how far a schedule has come
//	late_channels.go  keeps messages for a channel that has yet to reach this node
//	retain.go     how long finished messages stay
//	history.go    reads them
//	replay.go     moves a channel back to them
//	archive.go    the history that a drain brings from another node
//	browse.go     reads streams for a search
//	backup.go     reads them for a backup; hold.go keeps them readable meanwhile
//	load.go       restores a backup
//	migrate.go    what earlier releases have left in journals
//
// It knows neither raft nor other nodes. docs/contributors/design.md has the order of the locks.
package durable

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Options configures Journals.
type Options struct {
	// Mesh may be nil. There are then no creation stamps, missed deletes or policy versions.
	Mesh Mesh

	// Space returns what a new local journal asks about free disk space. If it is nil, journals get
	// Room; see journal.Options.
	Space func() journal.Space
	Room  func() bool
}

// Mesh says what the mesh has decided. A replicated journal needs that, because it may have had no leader when the decision was made.
type Mesh interface {
	// Node returns the id of this node.
	Node() string

	// Created returns the creation stamp of a topic, or of a channel of it.
	Created(topic, channel string) uint64

	// JoinedAt returns the stamp under which this node has brought its queues into the mesh, or 0.
	JoinedAt() uint64

	// Deleted reports whether a delete covers a topic or channel with a stamp, which is 0 if it is unknown.
	Deleted(topic, channel string, created uint64) bool

	// PolicyVersion returns a number that rises with each change of the mesh's policies for a topic.
	PolicyVersion(topic string) uint64

	journal.KeepRule

	// NoteKeeping says that a log keeps messages for late channels.
	NoteKeeping()

	// CreationTime returns when a channel was created in the mesh, by this node's clock. 0 is before all messages.
	CreationTime(topic, channel string) (unixNano int64, isKnown bool)
}

// Journals holds the journals of a broker. A node without durable topics has none.
type Journals struct {
	Options
	broker *queue.Broker
	dir    string
	disk   files.System
	log    *slog.Logger

	// opening is held while a local journal is opened. It guards closed.
	opening sleep.Mutex

	// closed is set by Close, after which no local journal is opened.
	closed bool

	// mu is held while state is replaced, and guards the users of each journal.
	mu sync.Mutex

	// state may be read without a lock.
	state atomic.Pointer[journalSet]

	// added gets a signal after AddJournal; see Added.
	added chan struct{}

	// readNote gets what a journal has stored about each topic's home, when this node takes the
	// journal over; see ReadNotes.
	readNote func(topic, note string)

	// moves rises whenever messages move between logs, so that a running backup notices; see Moves.
	moves atomic.Uint64

	// showing has as its keys the topics whose Part is no longer hidden, but not yet attached.
	// CheckShown still fails for them.
	showing sync.Map

	Holds Holds

	// Late is set before the first delete is applied. Without it, deletes make no dead letters.
	Late LateDeletes
	late lateState

	// OnMovePending is called for a topic with a log whose move is pending. It must not block, and is set before policies are applied.
	OnMovePending func(*queue.Topic)
}

// journalSet says which journals this node leads, and which take publishes. It is replaced, never changed.
type journalSet struct {
	// open holds the open local journals, and the replicated ones that this node leads, by name.
	open map[string]*openJournal

	// targets names the replicated journal that takes publishes, for each number of replicas.
	targets map[int]string

	// eligible lists the replicated journals that can take publishes as the home of a topic.
	eligible []string
}

// openJournal is a local journal, or a replicated one for the time of one leadership of this node.
type openJournal struct {
	*journal.Journal

	// name is diskJournal, fsyncJournal or the id of a replicated journal.
	name string

	safety policy.Safety

	// own is false for a replicated journal that this node has taken over from its owner.
	own bool

	// inheritedEnds holds each stream's next sequence number at the takeover, and is nil if own is
	// set. max-depth counts only the messages from there on.
	inheritedEnds map[*journal.Topic]uint64

	// users holds, by name, the topics that may have a stream or a cursor in the journal. Only their
	// deletes reach it. Journals.mu guards it.
	users map[string]*Topic

	// hidden has as its keys the topics that a handover has taken out of use in this journal.
	hidden sync.Map

	// vacated is set for good once Vacate has asked to move all messages to other journals.
	vacated atomic.Bool
}

func (j *openJournal) replicated() bool { return j.safety.Replicated() }

// The journals that only this node has.
const (
	diskJournal  = "disk"
	fsyncJournal = "fsync"
)

var localJournals = map[string]policy.Durability{diskJournal: policy.OnDisk, fsyncJournal: policy.Synced}

// NewBroker returns a broker whose topics can be durable, and its journals. It touches no file.
func NewBroker(queues queue.Options, o Options) (*queue.Broker, *Journals) {
	js := &Journals{Options: o, dir: queues.DataPath, disk: queues.Disk, log: cmp.Or(queues.Log, slog.New(slog.DiscardHandler))}
	js.OnMovePending = func(*queue.Topic) {}
	js.late.made = map[string]map[original]*madeLetter{}
	js.added = make(chan struct{}, 1)
	js.readNote = func(string, string) {}
	js.state.Store(&journalSet{open: map[string]*openJournal{}})
	queues.Journals = js
	js.broker = queue.New(queues)
	return js.broker, js
}

// forEachLocal calls do with the name and the directory of each local journal in a data directory.
func forEachLocal(disk files.System, dataPath string, do func(name, dir string) error) error {
	for _, name := range slices.Sorted(maps.Keys(localJournals)) {
		dir := localDir(dataPath, name)
		if _, err := files.On(disk).Stat(dir); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := do(name, dir); err != nil {
			return err
		}
	}
	return nil
}

func localDir(dataPath, name string) string { return filepath.Join(dataPath, "journal", name) }

// Inspect calls use with each local journal of a stopped node, and its durability. It changes no file. The caller holds the lock of the
// data directory.
func Inspect(dataPath string, log *slog.Logger, use func(durability string, j *journal.Journal) error) error {
	return forEachLocal(nil, dataPath, func(name, dir string) error {
		return journal.Inspect(dir, log, func(j *journal.Journal) error { return use(name, j) })
	})
}

// Load opens the local journals that exist on disk, and returns the topics and channels that they
// have. It implements queue.Journals.
func (js *Journals) Load() (all []queue.Names, err error) {
	err = forEachLocal(js.disk, js.dir, func(name, _ string) error {
		j, err := js.get(name)
		if err == nil {
			all = append(all, namesIn(j.Journal)...)
		}
		return err
	})
	return all, err
}

// namesIn returns the topics and channels to create for a journal's logs, except for logs that a handover hides or that
// may have outlived their channel. A topic may occur several times.
func namesIn(j *journal.Journal) (all []queue.Names) {
	for _, t := range j.Topics() {
		if markIn(j, t.Name().Topic) == Shown && !isLeftBehind(t) {
			all = append(all, queue.Names{Topic: t.Name().Topic, Channels: t.Channels()})
		}
	}
	return all
}

func (js *Journals) opened() map[string]*openJournal { return js.state.Load().open }

// change replaces the set of journals by a changed copy.
func (js *Journals) change(change func(*journalSet)) {
	js.mu.Lock()
	defer js.mu.Unlock()
	next := *js.state.Load()
	next.open = maps.Clone(next.open)
	change(&next)
	js.state.Store(&next)
}

// add registers an open journal. It drops the copies of interrupted moves, and hides the topics that a handover has
// marked. If another node owns the journal, it notes where that node's messages end, for max-depth.
func (js *Journals) add(name string, j *journal.Journal, safety policy.Safety, own bool) *openJournal {
	dropArriving(j)
	added := &openJournal{Journal: j, name: name, safety: safety, own: own, users: map[string]*Topic{}}
	if !own {
		added.inheritedEnds = endsIn(j)
	}
	for _, topic := range j.Noted() {
		if markIn(j, topic) != Shown {
			added.hidden.Store(topic, true)
		}
	}
	js.change(func(s *journalSet) { s.open[name] = added })
	return added
}

// get returns a journal that this node leads. A local one is opened on first use.
func (js *Journals) get(name string) (*openJournal, error) {
	if j := js.opened()[name]; j != nil {
		return j, nil
	}
	durability, local := localJournals[name]
	if !local {
		return nil, queue.ErrNoQuorum
	}
	js.opening.Lock()
	defer js.opening.Unlock()
	if j := js.opened()[name]; j != nil {
		return j, nil
	}
	if js.closed {
		return nil, queue.ErrExiting
	}
	var space journal.Space
	if js.Space != nil {
		space = js.Space()
	}
	j, err := journal.Open(journal.Options{
		Dir: localDir(js.dir, name), Lazy: name == diskJournal || seeded.Sometimes(seeded.SkipSync, 1),
		Disk: js.disk, Clock: js.broker.Clock(), Space: space, Room: js.Room, MemoryLimit: js.broker.MemoryLimit(), Log: js.log,
	})
	if err != nil {
		return nil, err
	}
	return js.add(name, j, policy.Safety(durability), true), nil
}

// use returns a journal, and registers the topic to be disconnected when this node stops leading it. It refuses one
// that a delete under way must spare (spare.go), and one where a handover hides the topic. t.opening is held.
func (js *Journals) use(name string, t *Topic) (*openJournal, error) {
	j, err := js.get(name)
	if err != nil {
		return nil, err
	}
	js.mu.Lock()
	defer js.mu.Unlock()
	if !js.isOpen(j) || t.isSparing(j) {
		return nil, queue.ErrNoQuorum
	}
	if j.hides(t.name) {
		return nil, queue.ErrAway
	}
	j.users[t.name] = t
	return j, nil
}

// forget removes the topic from the users of some journals, so that its deletes no longer reach them.
func (js *Journals) forget(t *Topic, journals []*openJournal) {
	js.mu.Lock()
	defer js.mu.Unlock()
	for _, j := range journals {
		delete(j.users, t.name)
	}
}

// usedBy returns the journals in which a topic may have a stream or a cursor.
func (js *Journals) usedBy(t *Topic) (all []*openJournal) {
	js.mu.Lock()
	defer js.mu.Unlock()
	for _, j := range js.opened() {
		if j.users[t.name] == t {
			all = append(all, j)
		}
	}
	return all
}

func (js *Journals) usersOf(j *openJournal) []*Topic {
	js.mu.Lock()
	defer js.mu.Unlock()
	return slices.Collect(maps.Values(j.users))
}

// isOpen is false for a journal that another node leads by now.
func (js *Journals) isOpen(j *openJournal) bool { return js.opened()[j.name] == j }

// Leads reports whether this node leads a replicated journal.
func (js *Journals) Leads(id string) bool { return js.opened()[id] != nil }

// Takes reports whether this node has a journal for new messages under a durable policy.
func (js *Journals) Takes(p *policy.Limits) bool { return js.journalFor(p) != "" }

// journalFor is like Journals.journalFor, but returns "" while a move hides the topic in that journal.
func (t *Topic) journalFor(p *policy.Limits) string {
	name := t.js.journalFor(p)
	if j := t.js.opened()[name]; j != nil && (j.hides(t.name) || j.hidesLog(t.sharedName())) {
		return ""
	}
	return name
}

// journalFor returns the name of the journal for publishes under a policy. It is empty if the policy needs no journal, or
// this node leads none that fits.
func (js *Journals) journalFor(p *policy.Limits) string {
	switch {
	case p == nil:
	case p.Replicas > 1 && seeded.Sometimes(seeded.OneCopy, 1):
		return fsyncJournal
	case js.leadsHome(p.Home):
		return js.homeJournal(p)
	case p.Replicas > 1:
		state := js.state.Load()
		if state.open[state.targets[p.Replicas]] != nil {
			return state.targets[p.Replicas]
		}
	case p.Durability == policy.OnDisk:
		return diskJournal
	case p.Durability == policy.Synced:
		return fsyncJournal
	}
	return ""
}

// leadsHome reports whether this node serves a topic's home, whose id names a replicated journal or else a node.
func (js *Journals) leadsHome(h policy.Home) bool {
	if h.Replicas > 1 {
		return js.Leads(h.ID)
	}
	return !h.IsZero() && (js.Mesh == nil || js.Mesh.Node() == h.ID)
}

// homeJournal returns the name of the journal of a home that this node leads, or "" if it cannot take publishes. A home keeps
// its journal until the handover, even if the policy asks for more safety by now.
func (js *Journals) homeJournal(p *policy.Limits) string {
	if p.Home.Replicas > 1 && !slices.Contains(js.state.Load().eligible, p.Home.ID) {
		return ""
	}
	return JournalOf(p.Home, cmp.Or(p.HomeSafety, p.Safety()))
}

// isAway reports whether a topic has a home, and it is not this journal.
func (js *Journals) isAway(p *policy.Limits, j *openJournal) bool {
	switch {
	case p == nil || p.Home.IsZero():
		return false
	case p.Home.Replicas > 1:
		return j.name != p.Home.ID
	}
	return js.Mesh != nil && js.Mesh.Node() != p.Home.ID
}

// onlyDelivers reports whether this node leads a replicated journal without publishing to it.
func (js *Journals) onlyDelivers(j *openJournal) bool {
	return j.replicated() && !slices.Contains(slices.Collect(maps.Values(js.state.Load().targets)), j.name)
}

// hidesLog reports whether a log is out of use because it is moving to or from another journal.
func (j *openJournal) hidesLog(name journal.Name) bool {
	stored := j.Find(name)
	return stored != nil && stored.Stage().Hidden()
}

// local yields the open journals that are not replicated.
func (js *Journals) local(yield func(*openJournal) bool) {
	for _, j := range js.opened() {
		if !j.replicated() && !yield(j) {
			return
		}
	}
}

// Close implements queue.Journals. The replicated journals are closed by whoever has added them.
func (js *Journals) Close() (failed error) {
	js.opening.Lock()
	defer js.opening.Unlock()
	js.closed = true
	for j := range js.local {
		if err := j.Close(); err != nil {
			failed = errors.Join(failed, fmt.Errorf("close journal %s: %w", j.name, err))
		}
	}
	return failed
}

// Err implements queue.Journals. A replicated journal that cannot write is not this node's fault, unless this disk is full.
func (js *Journals) Err() error {
	for j := range js.local {
		if err := j.Err(); err != nil {
			return err
		}
	}
	for _, j := range js.opened() {
		if err := j.Err(); errors.Is(err, journal.ErrFull) {
			return err
		}
	}
	return nil
}

// Stats returns figures of the journals that only this node has, by durability.
func (js *Journals) Stats() map[string]journal.Stats {
	all := map[string]journal.Stats{}
	for j := range js.local {
		all[j.name] = j.Stats()
	}
	return all
}

// Usage returns the sizes of the topics in each journal that only this node has.
func (js *Journals) Usage() (all []map[string]journal.Usage) {
	for j := range js.local {
		all = append(all, j.Usage())
	}
	return all
}

// ReplicatedRetained counts the retained messages of the replicated journals that this node leads.
func (js *Journals) ReplicatedRetained() (n int64) {
	for _, j := range js.opened() {
		if j.replicated() {
			n += j.Stats().Retained
		}
	}
	return n
}
