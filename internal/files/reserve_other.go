//go:build !linux

package files

import "os"

// reserve extends a file to the end of a range, so that syncs there need not change its size.
func reserve(f *os.File, offset, length int64) error { return f.Truncate(offset + length) }

func syncData(f *os.File) error { return f.Sync() }
