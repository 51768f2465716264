//go:build unix

package files

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestExposedFollowsTheFileMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys")
	if Exposed(path) || Exposed("") {
		t.Error("a missing file counts as exposed")
	}
	for mode, want := range map[os.FileMode]bool{0o600: false, 0o400: false, 0o640: true, 0o604: true} {
		if err := os.WriteFile(path, nil, mode); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode); err != nil || Exposed(path) != want {
			t.Errorf("mode %v: got %t, %v; want %t", mode, Exposed(path), err, want)
		}
	}
}

func TestFilesThatRootCreatesBelongToTheOwnerOfTheDirectory(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can change a file's owner")
	}
	dir := t.TempDir()
	if err := os.Chown(dir, 1234, 1235); err != nil {
		t.Skip("failed to change the owner: ", err)
	}
	path := filepath.Join(dir, "users")
	if err := Replace(path, nil); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if owner := info.Sys().(*syscall.Stat_t); owner.Uid != 1234 || owner.Gid != 1235 || info.Mode().Perm() != 0o600 {
		t.Errorf("got owner %d:%d and mode %v, want 1234:1235 and 0600", owner.Uid, owner.Gid, info.Mode())
	}
}
