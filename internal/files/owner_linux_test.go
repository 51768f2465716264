package files

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"testing"
)

// asUser calls do with the rights to files of a user and the group of the same number. Only this thread loses root's.
func asUser(id int, do func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer syscall.Setfsgid(os.Getegid())
	defer syscall.Setfsuid(0)
	return errors.Join(syscall.Setfsgid(id), syscall.Setfsuid(id), do())
}

func TestOnlyANodeReplacesAFileThatCannotKeepItsOwner(t *testing.T) {
	const root, node, other = 0, 65532, 65533
	type rights struct {
		user, group int
		mode        fs.FileMode
	}
	for name, test := range map[string]struct {
		system        System
		user          int
		before, after rights
		content       string
	}{
		"a node in the file's group": {NodeOS{}, node, rights{other, node, 0o660}, rights{node, node, 0o660}, "new"},
		"a node in another group":    {NodeOS{}, node, rights{node, other, 0o640}, rights{node, node, 0o600}, "new"},
		"a node that runs as root":   {NodeOS{}, root, rights{other, other, 0o640}, rights{other, other, 0o640}, "new"},
		"a command":                  {nil, other, rights{node, other, 0o660}, rights{node, other, 0o660}, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir()) // whose parents are closed to other users
			if err := errors.Join(os.Chmod(".", 0o777), os.WriteFile("state", []byte("old"), 0), os.Chmod("state", test.before.mode)); err != nil {
				t.Fatal(err)
			}
			if err := os.Chown("state", test.before.user, test.before.group); err != nil || os.Geteuid() != root {
				t.Skip("needs root: ", err)
			}
			err := asUser(test.user, func() error { return On(test.system).Replace("state", []byte("new")) })
			if content, _ := os.ReadFile("state"); string(content) != test.content || (err == nil) != (test.content == "new") {
				t.Errorf("got %q, %v, want %q", content, err, test.content)
			}
			var s syscall.Stat_t
			err = syscall.Stat("state", &s)
			if got := (rights{int(s.Uid), int(s.Gid), fs.FileMode(s.Mode).Perm()}); err != nil || got != test.after {
				t.Errorf("got %v, %v, want %v", got, err, test.after)
			}
		})
	}
}
