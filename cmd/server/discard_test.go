package server

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/nsqmesh/nsqmesh/internal/datalock"
)

func TestDiscardDeletesOnlyWhatIsNamedAndOnlyOnAStoppedNode(t *testing.T) {
	const id = "0123456789abcdef"
	all := []string{"nsqd.dat", "journal/fsync/x", "journal/replicas/" + id + "/x", raftDir + "/x", catalogCache, membersFile, meshFile}
	journals := func(names ...string) func(string) error {
		return func(dir string) error { return DiscardJournals(dir, names) }
	}
	for name, c := range map[string]struct {
		do   func(string) error
		gone []string
	}{
		"local":       {journals("fsync"), all[1:2]},
		"replica":     {journals(id), all[2:3]},
		"all":         {journals("all", id), all[1:3]},
		"one unknown": {journals("fsync", "disk"), nil},
		"a path":      {journals(".."), nil},
		"server":      {DiscardRaftServer, all[3:4]},
		"catalog":     {DiscardCatalog, all[3:5]},
		"mesh":        {DiscardMesh, all[3:]},
	} {
		dir, content := t.TempDir(), fstest.MapFS{}
		for _, file := range all {
			content[file] = &fstest.MapFile{}
		}
		if err := os.CopyFS(dir, content); err != nil {
			t.Fatal(err)
		}
		lock, err := datalock.ForCommand(dir)
		if err != nil || c.do(dir) == nil {
			t.Fatalf("%s: the lock (%v) did not stop it", name, err)
		}
		lock.Close()
		err = c.do(dir)
		gone := slices.DeleteFunc(slices.Clone(all), func(file string) bool { return existsIn(dir, file) })
		if !slices.Equal(gone, c.gone) || (err != nil) != (c.gone == nil) {
			t.Errorf("%s: %q are gone after %v, want %q", name, gone, err, c.gone)
		}
	}
}
