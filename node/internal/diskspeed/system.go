package diskspeed

import (
	"os"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// system is a files.System whose writes are measured. The Volume passes the optional methods on.
type system struct {
	files.Volume
	meter *meter
}

// simulatedSystem is a system on a files.Simulated.
type simulatedSystem struct{ system }

func (s simulatedSystem) Space() (free, total int64) { return s.System.(files.Simulated).Space() }

func measured(disk files.System, m *meter) files.System {
	s := system{files.On(disk), m}
	if _, is := disk.(files.Simulated); is {
		return simulatedSystem{s}
	}
	return s
}

func (s system) Open(path string, flags int) (files.Handle, error) {
	if flags&os.O_CREATE != 0 { // on a frozen file system, this is what hangs
		defer s.meter.endWrite(s.meter.begin(), 0)
	}
	f, err := s.Volume.Open(path, flags)
	if err != nil {
		return nil, err
	}
	return &file{Handle: f, meter: s.meter}, nil
}

// SyncDir counts as a write, because some systems do nothing for it.
func (s system) SyncDir(dir string) error {
	defer s.meter.endWrite(s.meter.begin(), 0)
	return s.Volume.SyncDir(dir)
}

type file struct {
	files.Handle
	meter *meter

	// unsynced counts the bytes that were written since the last sync began.
	unsynced atomic.Int64
}

// Unwrap lets package files reach the operating system's file.
func (f *file) Unwrap() files.Handle { return f.Handle }

func (f *file) WriteAt(b []byte, offset int64) (int, error) {
	defer f.meter.endWrite(f.meter.begin(), int64(len(b)))
	f.unsynced.Add(int64(len(b)))
	defer f.meter.written.Add(int64(len(b))) // afterwards, so that a commit that begins now cannot claim them
	return f.Handle.WriteAt(b, offset)
}

func (f *file) Sync() error {
	defer f.meter.endSync(f.meter.begin(), f.unsynced.Swap(0))
	return f.Handle.Sync()
}

// Package files finds these by type assertion.
var (
	_ files.Simulated                    = simulatedSystem{}
	_ interface{ Unwrap() files.Handle } = (*file)(nil)
)
