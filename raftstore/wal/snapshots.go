package wal

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Raft's FileSnapshotStore writes the snapshots. They are read here, because that store writes to the directory when it is opened, and
// trusts a description that no checksum covers.

// keptSnapshots is how many snapshots are kept: if the newest is damaged, the previous one and the log after it restore everything.
const keptSnapshots = 2

// Snapshot names the state after the entry at its Index.
type Snapshot struct {
	Index uint64

	term uint64
	name string // of its directory
}

func (l *Log) snapshotPath(more ...string) string {
	return filepath.Join(l.dir, "snapshots", filepath.Join(more...))
}

// Save stores a snapshot of the state after the entry at index, which write produces. Once it is complete, only the previous snapshot and
// the log after that are kept.
func (l *Log) Save(index uint64, write func(io.Writer) error) error {
	before, err := l.Snapshots()
	if err != nil {
		return err
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(l.dir, keptSnapshots, hclog.NewNullLogger())
	if err != nil {
		return fmt.Errorf("open snapshots: %w", err)
	}
	sink, err := store.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, nil) // no members, and no transport to name them
	if err != nil {
		return fmt.Errorf("create snapshot: %w", err)
	}
	if err := write(sink); err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	if len(before) == 0 {
		return nil
	}
	for _, old := range before[1:] { // raft's store overlooks those whose description is damaged
		if err := l.RemoveSnapshot(old); err != nil {
			return err
		}
	}
	return l.store.Compact(before[0].Index)
}

// Snapshots returns the complete snapshots, damaged ones included, the newest first.
func (l *Log) Snapshots() (all []Snapshot, err error) {
	dirs, err := os.ReadDir(l.snapshotPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	for _, d := range dirs {
		s := Snapshot{name: d.Name()}
		if _, err := fmt.Sscanf(s.name, "%d-%d-", &s.term, &s.Index); err == nil && filepath.Ext(s.name) != ".tmp" {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b Snapshot) int { return cmp.Or(cmp.Compare(b.Index, a.Index), cmp.Compare(b.name, a.name)) })
	return all, nil
}

// OpenSnapshot reads a snapshot. It fails if a file of it is damaged.
func (l *Log) OpenSnapshot(s Snapshot) (io.ReadCloser, error) {
	text, err := os.ReadFile(l.snapshotPath(s.name, "meta.json"))
	if err != nil {
		return nil, err
	}
	var meta struct {
		raft.SnapshotMeta
		CRC []byte
	}
	if json.Unmarshal(text, &meta) != nil || meta.Version != raft.SnapshotVersionMax || meta.ID != s.name || meta.Index != s.Index || meta.Term != s.term {
		return nil, fmt.Errorf("description of snapshot %s: %w", s.name, ErrDamaged)
	}
	state, err := os.Open(l.snapshotPath(s.name, "state.bin"))
	if err != nil {
		return nil, err
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	if _, err = io.Copy(sum, state); err == nil && !bytes.Equal(sum.Sum(nil), meta.CRC) {
		err = fmt.Errorf("snapshot %s: %w", s.name, ErrDamaged)
	}
	if err == nil {
		_, err = state.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, state.Close())
	}
	return state, nil
}

// RemoveSnapshot removes a snapshot.
func (l *Log) RemoveSnapshot(s Snapshot) error { return os.RemoveAll(l.snapshotPath(s.name)) }

// Trim frees all space of the log before the older of the kept snapshots.
func (l *Log) Trim() error {
	all, err := l.Snapshots()
	if err != nil || len(all) < keptSnapshots {
		return err
	}
	return l.store.Trim(all[keptSnapshots-1].Index)
}

// RemovePartialSnapshots removes the snapshots that were being written when a process ended. Raft's store never does.
func RemovePartialSnapshots(dir string) {
	dir = filepath.Join(dir, "snapshots")
	all, _ := os.ReadDir(dir)
	for _, one := range all {
		if filepath.Ext(one.Name()) == ".tmp" {
			_ = os.RemoveAll(filepath.Join(dir, one.Name())) // it only takes space
		}
	}
}
