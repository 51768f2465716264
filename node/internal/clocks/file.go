package clocks

import (
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	fileName = "nsqmesh.clock"

	// saveInterval is the time between two saves. After a crash, up to that much more looks like downtime.
	saveInterval = time.Minute
)

// File keeps the state of a clock through restarts, because wrong timestamps stay on disk too.
type File struct {
	state files.StateFile[message.ClockState]

	// needed reports whether anything expires by age. Otherwise the file is not written.
	needed func() bool

	log *slog.Logger

	// saved is the time of the last attempt to write the file.
	saved time.Time
}

// NewFile returns the file that keeps the clock's state across restarts, to detect that it was set meanwhile. It is
// written only while needed reports that something expires by age.
func NewFile(disk files.Volume, dir string, needed func() bool, log *slog.Logger) *File {
	return &File{needed: needed, log: log, state: files.StateFile[message.ClockState]{
		Disk: disk, Path: filepath.Join(dir, fileName),
		OnDamage: files.Ignore, Effect: "changes of the clock before this start go unnoticed",
	}}
}

func (f *File) load() (last message.ClockState, found bool) {
	saved, _ := f.state.Load(f.log)
	return saved.Value, saved.Value.Now != 0
}

// refresh saves the clock's state every saveInterval, and at once if it has seen a skew since the last save.
func (f *File) refresh(s message.ClockState) {
	age := time.Since(f.saved)
	if age >= saveInterval || slices.ContainsFunc(s.Doubts, func(d message.Skew) bool { return d.Ago < age }) {
		f.save(s)
	}
}

func (f *File) save(s message.ClockState) {
	if !f.needed() {
		return
	}
	f.saved = time.Now()
	if err := f.state.Save(s); err != nil {
		f.log.Warn("failed to save the time of the clock", "file", f.state.Path, "err", err)
	}
}
