//go:build !linux

package queue

import "testing"

// smallFileSystem skips the test: it needs Linux.
func smallFileSystem(t testing.TB, _ int) string {
	t.Helper()
	t.Skip("no small file system on this system")
	return ""
}
