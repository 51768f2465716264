package traces

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	format = 1

	// After a save the File pauses for shortestPause, and a second more for each bytesPerSecond. With
	// less, workers that keep failing would keep the disk busy; with more, a crash loses more traces.
	shortestPause  = 2 * time.Second
	bytesPerSecond = 200 << 10

	// refreshInterval is how often the File saves floods, and examples that have only replaced older ones. Those
	// must leave the disk too, because they may hold a secret that no command shows any more.
	refreshInterval = 30 * time.Minute
)

// The content of the file.
type (
	content struct {
		Format   int            `json:"format"`
		Channels []savedChannel `json:"channels"`
	}
	savedChannel struct {
		Topic   string `json:"topic"`
		Channel string `json:"channel"`

		// Traces has the newest first.
		Traces []api.Trace `json:"traces"`
	}
)

// File keeps the traces of a Store across restarts. It logs its failures and returns none, because
// they must cost nothing but traces.
type File struct {
	store *Store
	file  files.StateFile[content]
	log   *slog.Logger

	// checkRoom returns an error if the disk cannot spare that many bytes.
	checkRoom func(bytes int64) error

	// writing is held while the file is written, and guards the fields below.
	writing sleep.Mutex

	// saved is the version of the Store that the file has.
	saved version

	// isFailing is set if the last save has failed, which is logged only once.
	isFailing bool

	// isClosed forbids further writes, because another node may have the directory.
	isClosed bool
}

// NewFile returns the File of a Store in a data directory.
func NewFile(s *Store, disk files.Volume, dir string, checkRoom func(bytes int64) error, log *slog.Logger) *File {
	return &File{store: s, log: log, checkRoom: checkRoom, file: files.StateFile[content]{
		Disk: disk, Path: filepath.Join(dir, "nsqmesh.traces"), Format: format,
		OnDamage: files.Ignore, Effect: "the traces of earlier errors are lost",
	}}
}

// Load adds the saved traces to the Store, for those channels that still exist. It comes before Run.
func (f *File) Load(exists func(api.QueueName) bool) {
	loaded, _ := f.file.Load(f.log) // files.Ignore returns no error
	f.store.restore(loaded.Value)
	if errors.Is(loaded.Damage, files.ErrDamaged) {
		_ = f.remove() // or each start would report it again
	}
	_, f.saved = f.store.snapshot()
	for _, c := range loaded.Value.Channels {
		if !exists(c.name()) {
			f.store.Forget(c.name())
		}
	}
}

func (c *savedChannel) name() api.QueueName { return api.QueueName{Topic: c.Topic, Channel: c.Channel} }

// restore adds saved traces like new ones, so that the present limits apply.
func (s *Store) restore(saved content) {
	for _, c := range saved.Channels {
		for _, t := range slices.Backward(c.Traces) {
			t.Text = Clean(t.Text)
			s.Add(c.name(), NewExample(t))
		}
	}
}

// snapshot returns what the file should have now.
func (s *Store) snapshot() (content, version) {
	var all []savedChannel
	s.mu.Lock()
	for _, c := range s.channels {
		if c.isSaved() {
			all = append(all, savedChannel{c.name.Topic, c.name.Channel, c.traces()})
		}
	}
	now := s.version
	s.mu.Unlock()
	slices.SortFunc(all, func(a, b savedChannel) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
	})
	return content{format, all}, now
}

// Run saves the Store after its changes, until ctx ends.
func (f *File) Run(ctx context.Context) {
	refresh := time.NewTicker(refreshInterval)
	defer refresh.Stop()
	for ctx.Err() == nil {
		select {
		case <-f.store.changed:
		case <-refresh.C:
		case <-ctx.Done():
			return
		}
		f.writing.Lock()
		size := f.save()
		f.writing.Unlock()
		sleep.For(ctx, shortestPause+time.Duration(size/bytesPerSecond)*time.Second)
	}
}

// Close saves the Store for the last time.
func (f *File) Close() {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.save()
	f.isClosed = true
}

// save brings the file up to date, and returns how many bytes it has tried to write. f.writing is held.
func (f *File) save() (size int) {
	all, now := f.store.snapshot()
	if f.isClosed || now == f.saved {
		return 0
	}
	size, err := f.write(all)
	if err == nil {
		f.saved, f.isFailing = now, false
		return size
	}
	if !f.isFailing {
		f.log.Warn("failed to save traces, keeping them in memory", "err", err)
	}
	f.isFailing = true
	if now.deletes != f.saved.deletes { // a new channel of that name must not inherit traces at a restart
		_ = f.remove()
	}
	sleep.Signal(f.store.changed) // Run tries again
	return size
}

func (f *File) write(all content) (size int, _ error) {
	if len(all.Channels) == 0 {
		return 0, f.remove()
	}
	encoded, err := f.file.Encode(all)
	if err != nil {
		return 0, err
	}
	if err := f.checkRoom(int64(len(encoded))); err != nil {
		return len(encoded), err
	}
	return len(encoded), f.file.Disk.Replace(f.file.Path, encoded)
}

func (f *File) remove() error {
	if err := f.file.Disk.Remove(f.file.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
