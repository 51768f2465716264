//go:build unix

package files

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestFilesThatRootCreatesGetTheOwnerOfTheModel(t *testing.T) {
	const user = 65532
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	if errors.Join(os.WriteFile(in("model"), nil, 0o600), os.WriteFile(in("old"), nil, 0o600), os.Chown(in("model"), user, user)) != nil {
		t.Skip("needs root")
	}
	system, err := OwnedLike(in("model"))
	disk := On(system)
	if err := errors.Join(err, disk.MakeDir(in("dir")), disk.Overwrite(in("new"), nil), disk.Replace(in("replaced"), nil), disk.Overwrite(in("old"), nil)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{"dir": user, "new": user, "replaced": user, "old": os.Geteuid()} {
		if info, err := os.Stat(in(name)); err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != want {
			t.Errorf("%s does not belong to user %d: %v", name, want, err)
		}
	}
}
