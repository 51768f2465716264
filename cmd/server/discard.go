package server

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/datalock"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

// DiscardJournals deletes journals of a stopped node with their messages. A name is the id of a replicated journal, "disk", "fsync",
// "replicas" for all replicated ones, or "all". It deletes nothing if one of them is missing.
func DiscardJournals(dataPath string, names []string) error {
	var dirs []string
	for _, name := range names {
		dir, ok := replicas.DirOf(name)
		switch name {
		case "all":
			dir, ok = "journal", true
		case "disk", "fsync", "replicas":
			dir, ok = filepath.Join("journal", name), true
		}
		if !ok || !existsIn(dataPath, dir) {
			return fmt.Errorf("this node has no journal %q", name)
		}
		dirs = append(dirs, dir)
	}
	return discard(dataPath, dirs...)
}

// DiscardRaftServer deletes the raft directory of a stopped node, with its log, votes and server id,
// so that the node joins the catalog group as a new server. Its cached catalog stays.
func DiscardRaftServer(dataPath string) error { return discard(dataPath, raftDir) }

// DiscardCatalog makes a stopped node forget the catalog and its group.
func DiscardCatalog(dataPath string) error { return discard(dataPath, raftDir, catalogCache) }

// DiscardMesh deletes what a stopped node knows of its mesh, so that it can join another one: the
// mesh id, the members, the catalog with its raft directory, and the registry. The node keeps its
// messages and the registry's policies.
func DiscardMesh(dataPath string) error {
	return whileStopped(dataPath, func() error {
		if err := registry.ForgetMesh(nil, dataPath); err != nil {
			return err
		}
		// meshFile goes last. It holds the mesh's id, so other meshes refuse the node until all else is gone.
		return removeAtomically(dataPath, raftDir, catalogCache, membersFile, meshFile)
	})
}

func existsIn(dataPath, name string) bool {
	_, err := files.On(nil).Stat(filepath.Join(dataPath, name))
	return err == nil
}

// discard deletes parts of a stopped node's data directory.
func discard(dataPath string, names ...string) error {
	return whileStopped(dataPath, func() error { return removeAtomically(dataPath, names...) })
}

// whileStopped calls change while it holds the lock of a node's data directory. It fails if the node
// is running, or if dataPath is not such a directory.
func whileStopped(dataPath string, change func() error) error {
	if !slices.ContainsFunc([]string{"nsqmesh.id", "nsqd.dat"}, func(name string) bool { return existsIn(dataPath, name) }) {
		return fmt.Errorf("%s is not the data directory of a node", dataPath)
	}
	lock, err := datalock.ForCommand(dataPath)
	if err != nil {
		return fmt.Errorf("lock %s, which a running node uses: %w", dataPath, err)
	}
	defer lock.Close()
	return change()
}

// removeAtomically renames each file or directory before deleting it, so that a crash cannot leave half of a raft log.
func removeAtomically(dataPath string, names ...string) error {
	disk, trash := files.On(nil), filepath.Join(dataPath, "nsqmesh.discarded")
	for _, name := range names {
		if !existsIn(dataPath, name) {
			continue
		}
		if err := disk.RemoveAll(trash); err != nil {
			return err
		}
		path := filepath.Join(dataPath, name)
		if err := disk.Rename(path, trash); err != nil {
			return err
		}
		if err := disk.SyncDir(filepath.Dir(path)); err != nil {
			return err
		}
	}
	return disk.RemoveAll(trash)
}
