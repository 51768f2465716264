package cli

import (
	"os"

	"golang.org/x/sys/windows"
)

// controllingTerminal is where a person answers while standard input holds data.
const controllingTerminal = "CONIN$"

// enableEscapes makes a console obey escape sequences, and reports whether it can. The mode stays on
// after the command, because another command of its pipeline may still rely on it.
func enableEscapes(screen *os.File) bool {
	const escapes = windows.ENABLE_PROCESSED_OUTPUT | windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING
	var mode uint32
	console := windows.Handle(screen.Fd())
	return windows.GetConsoleMode(console, &mode) == nil && windows.SetConsoleMode(console, mode|escapes) == nil
}
