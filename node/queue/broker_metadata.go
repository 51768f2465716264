package queue

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// retryMetadata is the pause after a failed write. A shorter one keeps a broken disk busy; a
	// longer one leaves changes unsaved after it has recovered.
	retryMetadata = time.Second

	// pausePerWriteTime is the pause after a write, as a multiple of its duration. If it is lower, a
	// burst of changes keeps a CPU busy; if it is higher, a crash loses more of them.
	pausePerWriteTime = 4

	// metadataDelay is how long the file may lack a queue that a journal stores. A start finds it there, so
	// the delay only matters if that journal is lost too. A queue that ends sooner costs no write.
	metadataDelay = time.Second

	// metadataFormat is that of a stock nsqd, which writes no number. A release that adds something which
	// others must not ignore has to write a higher one.
	metadataFormat = 1
)

// The content of nsqd.dat, in the order of a stock nsqd. Lists are null when empty.
type (
	metaFile struct {
		Topics []metaTopic `json:"topics"`

		// Version is written as a string and never read, so a file may have any type here.
		Version any `json:"version"`
	}
	metaTopic struct {
		Name     string        `json:"name"`
		Paused   bool          `json:"paused"`
		Channels []metaChannel `json:"channels"`

		// Surplus is the room beyond max-depth that a drain has added. A program that does not know
		// this field loses only that room.
		Surplus byQueue `json:"surplus,omitempty"`
	}
	metaChannel struct {
		Name   string `json:"name"`
		Paused bool   `json:"paused"`
	}
)

// metadata writes nsqd.dat. A change only increments a counter; one writer at a time takes a
// snapshot and writes it. So a change never waits for the disk, all changes during a write share the
// next one, and an old snapshot never overwrites a newer one.
type metadata struct {
	file files.StateFile[metaFile]

	// version is the program's version, which is written into the file. It does not count changes.
	version string

	// snapshot returns the topics and channels that the file should list now.
	snapshot func() []metaTopic

	// kick wakes run after a change, and kickLater after one that may wait for metadataDelay.
	kick, kickLater chan struct{}

	// changes counts all changes so far. The file is out of date while this exceeds written.
	changes atomic.Uint64

	// isUrgent is set while the file lacks a change that no journal has, and no write of it is under way.
	isUrgent atomic.Bool

	// writing is held while the file is written, and guards the fields below.
	writing sleep.Mutex

	// written is the value that changes had before the last successful write.
	written uint64

	// sealed forbids further writes, so that nsqd.dat does not follow a broker that is closing.
	sealed bool
}

func newMetadata(disk files.System, dataPath, version string, snapshot func() []metaTopic) *metadata {
	return &metadata{
		file: files.StateFile[metaFile]{
			Disk: files.On(disk), Path: filepath.Join(dataPath, "nsqd.dat"), Format: metadataFormat, NoChecksum: true,
			OnDamage: files.Refuse, // as a stock nsqd does
			Effect:   "without this file, pauses are lost and a disk queue may stay unread until its name is used again",
		},
		version:   version,
		snapshot:  snapshot,
		kick:      make(chan struct{}, 1),
		kickLater: make(chan struct{}, 1),
	}
}

// changed marks nsqd.dat as out of date, and wakes run to write it. It never blocks.
func (m *metadata) changed() {
	m.changes.Add(1)
	m.isUrgent.Store(true)
	sleep.Signal(m.kick)
}

// changedInJournal is like changed for a change that a start would also learn from a journal.
func (m *metadata) changedInJournal() {
	m.changes.Add(1)
	sleep.Signal(m.kickLater)
}

// run writes after changes until ctx ends. It calls failed after each failed write, and tries again.
func (m *metadata) run(ctx context.Context, failed func(error)) {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.kick:
		case <-due:
		case <-m.kickLater:
			if due == nil {
				due = time.After(metadataDelay)
			}
			continue
		}
		due = nil
		begin := time.Now()
		if err := m.persist(); err != nil {
			failed(err)
			due = time.After(retryMetadata)
		}
		sleep.For(ctx, pausePerWriteTime*time.Since(begin)) // or a burst of changes would keep a CPU busy
	}
}

// persist returns when the file holds all changes made before the call.
func (m *metadata) persist() error {
	needed := m.changes.Load()
	m.writing.Lock()
	defer m.writing.Unlock()
	if m.written >= needed || m.sealed {
		return nil
	}
	return m.write()
}

// persistUrgent is like persist, but writes nothing for the changes that journals have.
func (m *metadata) persistUrgent() error {
	m.writing.Lock()
	defer m.writing.Unlock()
	if !m.isUrgent.Load() || m.sealed {
		return nil
	}
	return m.write()
}

// seal writes the file for the last time. Later calls of persist do nothing.
func (m *metadata) seal() error {
	m.writing.Lock()
	defer m.writing.Unlock()
	m.sealed = true
	return m.write()
}

// write saves the current topics and channels to nsqd.dat. The caller holds m.writing.
func (m *metadata) write() error {
	m.isUrgent.Store(false)
	covered := m.changes.Load()
	if err := m.file.Save(metaFile{Topics: m.snapshot(), Version: m.version}); err != nil {
		m.isUrgent.Store(true)
		return fmt.Errorf("write metadata: %w", err)
	}
	m.written = covered
	return nil
}

// load returns the saved topics. A missing file means a fresh node.
func (m *metadata) load() ([]metaTopic, error) {
	saved, err := m.file.Load(nil)
	return saved.Value.Topics, err
}

// fromDiskQueues returns the topics and channels that have a disk queue, for when the file is lost.
func (m *metadata) fromDiskQueues() ([]metaTopic, error) {
	all, err := m.file.Disk.List(filepath.Dir(m.file.Path))
	var found []Names
	for _, e := range all {
		queue, isMeta := strings.CutSuffix(e.Name, ".diskqueue.meta.dat")
		if !isMeta {
			continue
		}
		topic, channel := SplitQueueName(strings.TrimSuffix(queue, copiesSuffix))
		n := Names{Topic: topic}
		if channel != "" {
			n.Channels = []string{channel}
		}
		found = append(found, n)
	}
	return withNames(nil, found), err
}
