//go:build !windows

package cli

import "os"

// controllingTerminal is where a person answers while standard input holds data.
var controllingTerminal = "/dev/tty"

// enableEscapes returns true: on these systems only TERM tells of a terminal without escape sequences.
func enableEscapes(*os.File) bool { return true }
