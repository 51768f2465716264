package raftstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// simDisk is a log that is written at once and survives crashes. A process that crashed writes nothing more.
type simDisk struct {
	mu     sync.Mutex
	logs   map[uint64]raft.Log
	lo, hi uint64
	keys   map[string][]byte
	clock  time.Duration // by how much the clock of its node is wrong
	broken error         // of writes of terms and votes

	writeTime atomic.Int64 // nanoseconds
}

func newSimDisk() *simDisk { return &simDisk{logs: map[uint64]raft.Log{}, keys: map[string][]byte{}} }

func (d *simDisk) open(dir string, g *gate) (disk, string, error) {
	server, err := serverID(files.On(nil), dir)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, fileLog), []byte("simulated"), 0o600)
	}
	if err != nil {
		return disk{}, "", err
	}
	snaps, err := raft.NewFileSnapshotStoreWithLogger(filepath.Join(dir), keptSnapshots, hclog.NewNullLogger())
	life := diskHandle{d, g}
	return disk{life, life, snaps, func() error { return nil }}, server, err
}

// setClockOffset sets the clock of the node wrong. The log is the only place where raft writes down a time of day.
func (d *simDisk) setClockOffset(to time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.clock = to
}

// fail makes it refuse terms and votes, as a full disk does.
func (d *simDisk) fail(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.broken = err
}

// forget loses what was written last.
func (d *simDisk) forget(entries uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; entries > 0 && d.hi > d.lo; entries-- {
		delete(d.logs, d.hi)
		d.hi--
	}
}

// gate is closed when a process ends. A disk that hangs lets nothing through until hangs is closed.
type gate struct {
	mu     sync.Mutex
	closed bool
	hangs  chan struct{}
	heal   func()
}

// hang blocks the disk until heal is called.
func (g *gate) hang() (heal func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	hangs := make(chan struct{})
	g.hangs, g.heal = hangs, sync.OnceFunc(func() { close(hangs) })
	return g.heal
}

func (g *gate) wait() {
	g.mu.Lock()
	hangs := g.hangs
	g.mu.Unlock()
	if hangs != nil {
		<-hangs
	}
}

func (g *gate) close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	if g.heal != nil {
		g.heal() // nothing of a process that is gone waits for a disk
	}
}

type diskHandle struct {
	*simDisk
	gate *gate
}

var errCrashed = errors.New("the node of this disk has crashed")

func (l diskHandle) write(f func()) error {
	l.gate.wait()
	time.Sleep(time.Duration(l.writeTime.Load()))
	l.gate.mu.Lock()
	defer l.gate.mu.Unlock()
	if l.gate.closed {
		return errCrashed
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	return nil
}

func (l diskHandle) FirstIndex() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lo, nil
}

func (l diskHandle) LastIndex() (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hi, nil
}

func (l diskHandle) GetLog(index uint64, log *raft.Log) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	found, ok := l.logs[index]
	if !ok {
		return raft.ErrLogNotFound
	}
	*log = found
	return nil
}

func (l diskHandle) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

func (l diskHandle) StoreLogs(logs []*raft.Log) error {
	return l.write(func() {
		for _, log := range logs {
			kept := *log
			kept.AppendedAt = kept.AppendedAt.Add(l.clock)
			l.logs[log.Index] = kept
			if l.lo == 0 {
				l.simDisk.lo = log.Index
			}
			l.simDisk.hi = max(l.hi, log.Index)
		}
	})
}

func (l diskHandle) DeleteRange(lo, hi uint64) error {
	return l.write(func() {
		for i := lo; i <= hi; i++ {
			delete(l.logs, i)
		}
		if lo <= l.lo {
			l.simDisk.lo = hi + 1
		}
		if hi >= l.hi {
			l.simDisk.hi = lo - 1
		}
		if l.lo > l.hi {
			l.simDisk.lo, l.simDisk.hi = 0, 0
		}
	})
}

var errNotFound = errors.New("not found") // raft compares the text

func (l diskHandle) Set(key, val []byte) (err error) {
	return errors.Join(l.write(func() {
		if err = l.broken; err == nil {
			l.keys[string(key)] = bytes.Clone(val)
		}
	}), err)
}

func (l diskHandle) Get(key []byte) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, ok := l.keys[string(key)]
	if !ok {
		return nil, errNotFound
	}
	return v, nil
}

func (l diskHandle) SetUint64(key []byte, val uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

func (l diskHandle) GetUint64(key []byte) (uint64, error) {
	v, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(v), nil
}
