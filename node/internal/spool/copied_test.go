package spool

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

// copyOver copies the files of one directory into another, and deletes none there.
func copyOver(t *testing.T, from, to string) {
	t.Helper()
	entries, err := os.ReadDir(from)
	succeed(t, err)
	for _, e := range entries {
		content, err := os.ReadFile(filepath.Join(from, e.Name()))
		succeed(t, err)
		succeed(t, os.WriteFile(filepath.Join(to, e.Name()), content, 0o600))
	}
}

func TestFinishedFilesStayFinishedAfterACopyInTwoPasses(t *testing.T) {
	const left = 10
	synctest.Test(t, func(t *testing.T) {
		o, newDir := testOptions(t), t.TempDir()
		o.MaxBytesPerFile = 200
		q := Open("q", o, nil)
		succeed(t, q.Put(numbered(1, 50)))
		copyOver(t, o.Dir, newDir)
		for q.Depth() > left {
			takeFrom(t, q, 1)
		}
		succeed(t, q.Close(nil))
		copyOver(t, o.Dir, newDir)

		o.Dir = newDir
		if q = Open("q", o, nil); q.Depth() != left {
			t.Errorf("the copy has %d messages, want %d", q.Depth(), left)
		}
		if aside, _ := filepath.Glob(filepath.Join(newDir, "*.finished")); len(aside) == 0 {
			t.Error("the files are deleted, although somebody may have put them back on purpose")
		}
		succeed(t, q.Remove())
		if q = openQueue(t, o, nil); q.Depth() != 0 {
			t.Errorf("%d finished messages are back once the meta file is gone", q.Depth())
		}
	})
}
