//go:build !seeded

package seeded

// Sometimes reports whether to inject a fault. Without the build tag "seeded" it is always false.
func Sometimes(Fault, uint64) bool { return false }
