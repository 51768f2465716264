package raftstore

import (
	"cmp"
	"io/fs"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// sinkThatFailsLast completes its snapshot, and then returns an error.
type sinkThatFailsLast struct {
	raft.SnapshotSink
	err error
}

func (s sinkThatFailsLast) Close() error { return cmp.Or(s.SnapshotSink.Close(), s.err) }

func TestSnapshotNeedsNoSyncOfItsDirectory(t *testing.T) {
	for _, c := range []struct {
		file     string
		err      error
		succeeds bool
	}{{"", syscall.EINVAL, true}, {"", syscall.EIO, false}, {"state.bin", syscall.EINVAL, false}} {
		dir := t.TempDir()
		store, err := openSnapshotFiles(dir)
		if err != nil {
			t.Fatal(err)
		}
		sink, err := store.Create(1, 1, 1, raft.Configuration{}, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		created, _ := filepath.Glob(filepath.Join(dir, "*", sink.ID()+"*"))
		failure := &fs.PathError{Op: "sync", Path: filepath.Join(filepath.Dir(created[0]), c.file), Err: c.err}
		file := sink.(snapshotFile)
		file.SnapshotSink = sinkThatFailsLast{file.SnapshotSink, failure}
		if err := file.Close(); (err == nil) != c.succeeds {
			t.Errorf("after %v: got %v", failure, err)
		}
	}
}
