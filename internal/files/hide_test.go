//go:build unix

package files

import (
	"os"
	"path/filepath"
	"testing"
)

func TestHideLeavesOnlyAGroupThatWasChosen(t *testing.T) {
	for _, c := range []struct {
		group        int
		before, want os.FileMode
	}{{os.Getegid(), 0o644, 0o600}, {os.Getegid(), 0o640, 0o600}, {4242, 0o644, 0o600}, {4242, 0o640, 0o640}} {
		f, err := os.Create(filepath.Join(t.TempDir(), "token"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if f.Chown(-1, c.group) != nil {
			t.Skip("only root can choose any group")
		}
		f.Chmod(c.before)
		err = Hide(f)
		if info, _ := f.Stat(); err != nil || info.Mode() != c.want {
			t.Errorf("%+v: got %v, %v", c, info.Mode(), err)
		}
	}
}
