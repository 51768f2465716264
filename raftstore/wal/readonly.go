package wal

import (
	"io"

	"github.com/hashicorp/raft-wal/types"
)

// readOnlyFiles is a types.VFS that changes nothing. raft-wal cannot open a log without writing to it, so its writes are discarded.
type readOnlyFiles struct{ directory }

// Create implements types.VFS.
func (readOnlyFiles) Create(string, string, uint64) (types.WritableFile, error) {
	return readOnlyFile{noFile{}}, nil
}

// Delete implements types.VFS.
func (readOnlyFiles) Delete(string, string) error { return nil }

// OpenWriter implements types.VFS.
func (f readOnlyFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	file, err := f.OpenReader(dir, name)
	return readOnlyFile{file}, err
}

type readOnlyFile struct{ types.ReadableFile }

func (readOnlyFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (readOnlyFile) Sync() error                            { return nil }

// noFile stands for a file that was not created.
type noFile struct{}

func (noFile) ReadAt([]byte, int64) (int, error) { return 0, io.EOF }
func (noFile) Close() error                      { return nil }
