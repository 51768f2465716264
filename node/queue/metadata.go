package queue

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

const (
	// retryMetadata is the pause after a failed write.
	retryMetadata = time.Second
	// After a write there is a pause of pauseMetadata times its duration. So while many topics are created, each write covers
	// more changes than the one before instead of keeping a CPU busy.
	pauseMetadata = 4
	// metadataFormat is that of a stock nsqd, which writes no number. A later release that adds something must write a higher one.
	metadataFormat = 1
)

// The content of nsqd.dat, in the order of a stock nsqd. Lists are null when empty.
type (
	metaFile struct {
		Topics  []metaTopic `json:"topics"`
		Version string      `json:"version"`
	}
	metaTopic struct {
		Name     string        `json:"name"`
		Paused   bool          `json:"paused"`
		Channels []metaChannel `json:"channels"`
	}
	metaChannel struct {
		Name   string `json:"name"`
		Paused bool   `json:"paused"`
	}
)

// metadata writes nsqd.dat. A change only increments a counter; one writer at a time takes a snapshot and writes it. So a
// change never waits for the disk, all changes during a write share the next one, and an old snapshot never overwrites a newer
// one.
type metadata struct {
	disk     files.Volume
	path     string
	version  string
	snapshot func() []metaTopic
	kick     chan struct{}
	changes  atomic.Uint64

	writing sync.Mutex // guards what follows
	written uint64     // changes that the file is known to hold
	sealed  bool       // no more writes, so that nsqd.dat does not follow a broker that is closing
}

func newMetadata(disk files.System, dataPath, version string, snapshot func() []metaTopic) *metadata {
	return &metadata{
		disk:     files.On(disk),
		path:     filepath.Join(dataPath, "nsqd.dat"),
		version:  version,
		snapshot: snapshot,
		kick:     make(chan struct{}, 1),
	}
}

// changed is called after a change that the file should hold.
func (m *metadata) changed() {
	m.changes.Add(1)
	select {
	case m.kick <- struct{}{}:
	default:
	}
}

// run writes after changes until ctx ends. It calls failed after each failed write, and tries again.
func (m *metadata) run(ctx context.Context, failed func(error)) {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.kick:
		case <-retry:
		}
		retry = nil
		begin := time.Now()
		if err := m.persist(); err != nil {
			failed(err)
			retry = time.After(retryMetadata)
		}
		sleep.For(ctx, pauseMetadata*time.Since(begin))
	}
}

// persist returns when the file holds all changes made before the call.
func (m *metadata) persist() error {
	mine := m.changes.Load()
	m.writing.Lock()
	defer m.writing.Unlock()
	if m.written >= mine || m.sealed {
		return nil
	}
	return m.write()
}

// seal writes a last time.
func (m *metadata) seal() error {
	m.writing.Lock()
	defer m.writing.Unlock()
	if m.sealed {
		return nil
	}
	m.sealed = true
	return m.write()
}

func (m *metadata) write() error {
	covered := m.changes.Load()
	content, err := json.Marshal(metaFile{Topics: m.snapshot(), Version: m.version})
	if err != nil {
		return fmt.Errorf("encode metadata: %w", err)
	}
	if err := m.disk.Replace(m.path, content); err != nil {
		return fmt.Errorf("write metadata: %w", err)
	}
	m.written = covered
	return nil
}

// load reads the file. A missing file means a fresh node. An unreadable one is an error, because continuing would overwrite it.
func (m *metadata) load() ([]metaTopic, error) {
	content, err := m.disk.ReadAround(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	topics, err := parseMetadata(content)
	if err != nil {
		return nil, fmt.Errorf("parse %s: %w", m.path, err)
	}
	return topics, nil
}

// fromDiskQueues returns the topics and channels that have a disk queue, for when the file is lost.
func (m *metadata) fromDiskQueues() (topics []metaTopic, err error) {
	all, err := m.disk.List(filepath.Dir(m.path))
	channels := map[string][]metaChannel{}
	for _, e := range all {
		queue, isMeta := strings.CutSuffix(e.Name, ".diskqueue.meta.dat")
		if !isMeta {
			continue
		}
		queue, _, _ = strings.Cut(queue, "+")                                      // copies of messages in flight
		topic, channel, _ := strings.Cut(strings.Replace(queue, ";", ":", 1), ":") // as it is on Windows
		known := channels[topic]
		if channel != "" && !slices.Contains(known, metaChannel{Name: channel}) {
			known = append(known, metaChannel{Name: channel})
		}
		channels[topic] = known
	}
	for _, topic := range slices.Sorted(maps.Keys(channels)) {
		topics = append(topics, metaTopic{Name: topic, Channels: channels[topic]})
	}
	return topics, err
}

// parseMetadata returns the topics and ignores all other fields. It fails if the file has a later format.
func parseMetadata(content []byte) ([]metaTopic, error) {
	var file struct {
		Format int         `json:"format"`
		Topics []metaTopic `json:"topics"`
	}
	if err := json.Unmarshal(content, &file); err != nil {
		return nil, err
	}
	if file.Format > metadataFormat {
		return nil, fmt.Errorf("it has format %d and was written by a newer release: start that release", file.Format)
	}
	return file.Topics, nil
}
