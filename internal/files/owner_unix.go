//go:build unix

package files

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// noFollow makes an open fail at a symbolic link.
const noFollow = syscall.O_NOFOLLOW

func keepOwner(f *os.File, old fs.FileInfo) error {
	owner, ok := old.Sys().(*syscall.Stat_t)
	if !ok || (int(owner.Uid) == os.Geteuid() && int(owner.Gid) == os.Getegid()) {
		return nil
	}
	return f.Chown(int(owner.Uid), int(owner.Gid))
}

// hasOtherOwner reports whether a file belongs to another user than this process.
func hasOtherOwner(file fs.FileInfo) bool {
	owner, ok := file.Sys().(*syscall.Stat_t)
	return ok && int(owner.Uid) != os.Geteuid()
}

// keepWhatIsAllowed gives a new, private file the group, mode and owner of an old one, as far as
// this user may. Without the group it stays private, because the old mode would open it to another.
func keepWhatIsAllowed(f *os.File, old fs.FileInfo) {
	created, err := f.Stat()
	if err != nil {
		return
	}
	has, wants := created.Sys().(*syscall.Stat_t), old.Sys().(*syscall.Stat_t)
	if has.Gid == wants.Gid || f.Chown(-1, int(wants.Gid)) == nil {
		_ = f.Chmod(old.Mode().Perm())
	}
	if has.Uid != wants.Uid {
		_ = f.Chown(int(wants.Uid), -1)
	}
}

// Exposed reports whether others than its owner may read a key file. A file that another user shares with this process through the
// process's own group is not exposed: Kubernetes mounts secrets that way.
func Exposed(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && int(owner.Uid) != os.Geteuid() && int(owner.Gid) == os.Getegid() {
		return info.Mode().Perm()&0o007 != 0
	}
	return info.Mode().Perm()&0o077 != 0
}

// CheckOwner returns an error if a directory belongs to another user, who could not open the files that this process would write there.
func CheckOwner(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return nil // the caller fails with a better error when it opens the directory
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && int(owner.Uid) != os.Geteuid() {
		return fmt.Errorf("%s belongs to user %d, who could not open new files of yours: run the command as that user (sudo -u '#%[2]d')", dir, owner.Uid)
	}
	return nil
}

// Hide takes an open regular file away from other users, and leaves a pipe or a device alone. A file that its owner has given to a
// chosen group and closed to everybody else stays as it is, because that is how a secret is shared with a service.
func Hide(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	mode := info.Mode()
	owner, ok := info.Sys().(*syscall.Stat_t)
	sharedOnPurpose := ok && int(owner.Gid) != os.Getegid() && mode&0o007 == 0
	if !mode.IsRegular() || mode&0o077 == 0 || sharedOnPurpose {
		return nil
	}
	return f.Chmod(mode &^ 0o077)
}
