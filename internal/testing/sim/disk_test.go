package sim

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestAPowerCutTakesBackWhatWasNotSynced(t *testing.T) {
	const size = 64 * sectorSize
	for _, c := range []struct {
		name             string
		faults           []string // one for each sync
		powerCut, intact bool
	}{
		{"killed", nil, false, true},
		{"not synced", nil, true, false},
		{"synced", []string{""}, true, true},
		{"synced after a failed sync", []string{"syncs", ""}, true, false},
	} {
		d := newDisk(t.TempDir(), drive{scale: 1, synced: func([]string) {}}, 1)
		f, err := d.Open(filepath.Join(d.dir, "new"), os.O_RDWR|os.O_CREATE)
		if err != nil {
			t.Fatal(err)
		}
		content := bytes.Repeat([]byte("x"), size)
		f.WriteAt(content, 0)
		for _, fault := range c.faults {
			d.setFault(fault)
			if err := f.Sync(); (err != nil) != (fault != "") {
				t.Errorf("%s: a sync with the fault %q gives %v", c.name, fault, err)
			}
		}
		f.Close()
		if err := os.Rename(filepath.Join(d.dir, "new"), filepath.Join(d.dir, "file")); err != nil { // which syncs nothing
			t.Fatal(err)
		}
		next, err := d.copyTo(t.TempDir(), c.powerCut)
		if err != nil {
			t.Fatal(err)
		}
		if found, _ := os.ReadFile(filepath.Join(next.dir, "file")); bytes.Equal(found, content) != c.intact {
			t.Errorf("%s: %d of %d bytes are there", c.name, bytes.Count(found, []byte("x")), size)
		}
	}
}

func TestAPowerCutUndoesARenameUnlessItsDirectoryIsSynced(t *testing.T) {
	d := newDisk(t.TempDir(), drive{scale: 1, synced: func([]string) {}}, 1)
	for _, name := range []string{"old", "new"} {
		must(os.WriteFile(filepath.Join(d.dir, name), []byte(name), 0o600))
	}
	must(d.Rename(filepath.Join(d.dir, "new"), filepath.Join(d.dir, "old")))
	outcomes := func() []string {
		all := map[string]bool{}
		for range 20 {
			next, err := d.copyTo(t.TempDir(), true)
			must(err)
			content, _ := os.ReadFile(filepath.Join(next.dir, "old"))
			all[string(content)] = true
		}
		return slices.Sorted(maps.Keys(all))
	}
	if got := outcomes(); !slices.Equal(got, []string{"new", "old"}) {
		t.Errorf("before the sync the file has %q", got)
	}
	must(d.SyncDir(d.dir))
	if got := outcomes(); !slices.Equal(got, []string{"new"}) {
		t.Errorf("after the sync the file has %q", got)
	}
}
