package raftstore

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

// snapshotFiles is raft's store of snapshots. Like files.SyncDir, it also works on a file system that
// cannot sync directories.
type snapshotFiles struct {
	*raft.FileSnapshotStore

	// dir is the directory that raft syncs after it has renamed a snapshot.
	dir string
}

func openSnapshotFiles(raftDir string) (snapshotFiles, error) {
	store, err := raft.NewFileSnapshotStoreWithLogger(raftDir, keptSnapshots, hclog.NewNullLogger())
	return snapshotFiles{store, filepath.Join(raftDir, "snapshots")}, err
}

// Create implements raft.SnapshotStore.
func (f snapshotFiles) Create(version raft.SnapshotVersion, index, term uint64, servers raft.Configuration,
	serversIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	sink, err := f.FileSnapshotStore.Create(version, index, term, servers, serversIndex, transport)
	if err != nil {
		return nil, err
	}
	return snapshotFile{sink, f}, nil
}

// snapshotFile is a snapshot that is being written.
type snapshotFile struct {
	raft.SnapshotSink
	store snapshotFiles
}

// Close completes the snapshot. If only the directory cannot be synced, the snapshot is in place, and
// raft has merely skipped the removal of the old ones.
func (s snapshotFile) Close() error {
	err := s.SnapshotSink.Close()
	if e, ok := errors.AsType[*fs.PathError](err); ok && e.Op == "sync" && e.Path == s.store.dir && syserr.CannotSyncDir(e) {
		return s.store.ReapSnapshots()
	}
	return err
}
