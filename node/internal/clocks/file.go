package clocks

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/message"
)

const (
	fileName     = "nsqmesh.clock"
	saveInterval = time.Minute // after a crash, up to that much more looks like downtime
)

// File keeps the state of a clock through restarts, because wrong timestamps stay on disk too.
type File struct {
	disk   files.Volume
	path   string
	needed func() bool
	log    *slog.Logger
	saved  time.Time
}

// NewFile returns the file of a data directory. It is only written while needed reports that something expires by age.
func NewFile(disk files.Volume, dir string, needed func() bool, log *slog.Logger) *File {
	return &File{disk: disk, path: filepath.Join(dir, fileName), needed: needed, log: log}
}

func (f *File) load() (last message.ClockState, found bool) {
	b, err := f.disk.ReadFile(f.path)
	if err == nil {
		_, err = files.Unseal(b, &last)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("failed to read the last time of the clock", "file", f.path, "err", err)
	}
	return last, err == nil && last.Now != 0
}

// refresh saves a state if the file is old or lacks a doubt.
func (f *File) refresh(s message.ClockState) {
	age := time.Since(f.saved)
	if age >= saveInterval || slices.ContainsFunc(s.Doubts, func(d message.Doubt) bool { return d.Ago < age }) {
		f.save(s)
	}
}

func (f *File) save(s message.ClockState) {
	if !f.needed() {
		return
	}
	f.saved = time.Now()
	b, err := json.Marshal(s)
	if err == nil {
		err = f.disk.Replace(f.path, files.Seal(b))
	}
	if err != nil {
		f.log.Warn("failed to save the time of the clock", "file", f.path, "err", err)
	}
}
