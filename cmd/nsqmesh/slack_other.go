//go:build !linux

package main

// slackenTimers does nothing, because only Linux has that setting.
func slackenTimers() {}
