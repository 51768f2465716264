//go:build !linux

package files

import "os"

// uncache does nothing: only Linux is asked to drop a file from its cache.
func uncache(*os.File) error { return nil }
