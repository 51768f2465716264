//go:build !unix

package files

import (
	"io/fs"
	"os"
)

const noFollow = 0

// keepOwner has nothing to do where files have no owner that a program could keep.
func keepOwner(*os.File, fs.FileInfo) error { return nil }

func hasOtherOwner(fs.FileInfo) bool { return false }

// keepWhatIsAllowed has nothing to do either: a new file gets its rights from the directory.
func keepWhatIsAllowed(*os.File, fs.FileInfo) {}

// Exposed returns false: on these systems the file mode does not show who may read a file.
func Exposed(string) bool { return false }

// CheckOwner returns nil: on these systems new files get their rights from the directory.
func CheckOwner(string) error { return nil }

// Hide does nothing, because a file has no Unix mode here.
func Hide(*os.File) error { return nil }
