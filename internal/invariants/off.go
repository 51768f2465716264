//go:build !invariants

package invariants

// On reports whether invariants are checked.
const On = false
