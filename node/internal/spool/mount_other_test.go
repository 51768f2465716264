//go:build !linux

package spool

import "testing"

// smallFileSystem is for Linux alone.
func smallFileSystem(t testing.TB, _ int) string {
	t.Helper()
	t.Skip("no small file system on this system")
	return ""
}
