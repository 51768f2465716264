//go:build !(darwin || dragonfly || freebsd || linux || netbsd || openbsd)

package datalock

import "os"

// lockDir only checks that the directory exists: this system cannot lock one.
func lockDir(path string) (*os.File, error) { return os.Open(path) }

func unlockAndClose(f *os.File) error { return f.Close() }
