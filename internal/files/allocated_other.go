//go:build !unix

package files

import "io/fs"

// allocated returns the space that a file takes, as far as this system tells.
func allocated(info fs.FileInfo) int64 { return info.Size() }
