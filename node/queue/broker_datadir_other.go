//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package queue

import "os"

// LockDir only checks that the directory exists: this system has no flock.
func LockDir(path string) (*os.File, error) { return os.Open(path) }

func unlockDir(f *os.File) error { return f.Close() }
