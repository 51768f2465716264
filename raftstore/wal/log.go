// Package wal is an on-disk log in the file format of hashicorp/raft-wal: an entry is durable when the write returns.
//
// Log has one writer, and snapshots of the state that it leads to. Store is the log of a member of a raft group.
//
// raft-wal alone loses acknowledged entries in some crashes. Three guards prevent that, and TestPowerCuts fails without them:
//   - opening copies the last segment to a new file (renewTail), because nobody knows what a killed process has left
//     unsynced, what a failed fsync has lost, and whether the segment was just being sealed;
//   - after a failed write the log is opened again, with only the entries that were acknowledged;
//   - each entry has a checksum, so that a flipped bit is an error and not another message.
//
// It would also cut the log at the first damage, without a word: see salvage.go.
//
// This package is a part of the program and may change.
package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// ErrDamaged is returned when data on disk differs from what was written.
var ErrDamaged = errors.New("the log is damaged")

// MaxEntry is the size of the largest entry. raft-wal writes larger ones, but cannot read them.
const MaxEntry = segment.MaxEntrySize - 1<<10 // the rest is for index, term and checksums

const defaultSegmentSize = 64 << 20

// Options configure a Log.
type Options struct {
	// Lazy makes Append return when the operating system has the entry. It reaches the disk within a second.
	Lazy        bool
	SegmentSize int // bytes of a file; 0 is 64 MB
	Log         *slog.Logger

	// ReadOnly leaves all files as they are. Nothing may be appended or saved.
	ReadOnly bool

	Disk types.VFS // for tests: a disk that loses power, without snapshots. Nil is the file system

	trusting bool // skips renewTail, for the test that shows why it is needed
}

// Log is a write-ahead log. Only one goroutine may append; all other methods may run concurrently.
type Log struct {
	store *Store
	dir   string
}

// Open opens the log in dir and creates it if there is none.
func Open(dir string, o Options) (*Log, error) {
	s, err := OpenStore(dir, o)
	if err == nil && !o.ReadOnly {
		RemovePartialSnapshots(dir)
	}
	return &Log{s, dir}, err
}

// Seal appends the checksum that an entry has in the log. It may use the spare capacity of entry.
func Seal(entry []byte) []byte {
	return binary.LittleEndian.AppendUint32(entry, crc32.Checksum(entry, castagnoli))
}

// Unseal returns the entry without its checksum, or ErrDamaged.
func Unseal(sealed []byte) ([]byte, error) {
	n := len(sealed) - 4
	if n < 0 || crc32.Checksum(sealed[:n], castagnoli) != binary.LittleEndian.Uint32(sealed[n:]) {
		return nil, ErrDamaged
	}
	return sealed[:n], nil
}

// Append writes an entry and returns its index. It returns when the entry is on disk, unless Options.Lazy is set. After an error the entry
// is not in the log, and the next Append reopens the files. Append may write to the spare capacity of entry.
func (l *Log) Append(entry []byte) (uint64, error) {
	index := l.store.last.Load() + 1
	if err := l.store.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: Seal(entry)}); err != nil {
		return 0, err
	}
	return index, nil
}

// Read returns the entry at an index, or ErrDamaged. It returns nil for the first entry of a log that an earlier release wrote.
func (l *Log) Read(index uint64) ([]byte, error) {
	var entry raft.Log
	if err := l.store.GetLog(index, &entry); err != nil {
		return nil, fmt.Errorf("read the log: %w", err)
	}
	if entry.Type != raft.LogCommand {
		return nil, nil
	}
	return entry.Data[:len(entry.Data)-4], nil
}

// Range returns the indexes of the oldest and the newest entry.
func (l *Log) Range() (first, last uint64, err error) {
	first, err = l.store.FirstIndex()
	return first, l.store.last.Load(), err
}

// Close closes the files. Entries that Lazy has not synced yet are synced.
func (l *Log) Close() error { return l.store.Close() }
