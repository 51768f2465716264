package cli

import (
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// terminal is a writer that shows control characters as escapes. Message bodies, client names and the answers of servers
// may contain any bytes, and must not be able to control the user's terminal.
type terminal struct {
	screen  io.Writer
	painted atomic.Bool // the command uses Paint, so its colours pass

	mu      sync.Mutex
	partial string // the first bytes of a character, from the end of the last write
}

// escapeOnTerminal wraps w in a terminal if it writes to a screen. Pipes and files get every byte as it is.
func escapeOnTerminal(w io.Writer) io.Writer {
	if terminalOf(w) == nil && IsTerminal(w) {
		return &terminal{screen: w}
	}
	return w
}

func terminalOf(stream any) *terminal {
	t, _ := unwrapChecked(stream).(*terminal)
	return t
}

func unwrapChecked(stream any) any {
	if c, ok := stream.(*checkedWriter); ok {
		return unwrapChecked(c.Writer)
	}
	return stream
}

// IsTerminal reports whether a stream of Stdio is a terminal.
func IsTerminal(stream any) bool {
	if f, ok := unwrapChecked(stream).(*os.File); ok {
		return term.IsTerminal(int(f.Fd()))
	}
	return terminalOf(stream) != nil
}

// obeysEscapes reports whether w is a terminal that can show colours and redraw lines.
func obeysEscapes(w io.Writer, environ []string) bool {
	if !IsTerminal(w) || LookupVariable(environ, "TERM") == "dumb" {
		return false
	}
	if t := terminalOf(w); t != nil {
		w = t.screen
	}
	screen, isFile := unwrapChecked(w).(*os.File)
	return !isFile || enableEscapes(screen)
}

// Steer writes an escape sequence to a terminal, bypassing the escaping of control characters.
func Steer(w io.Writer, sequence string) {
	if t := terminalOf(w); t != nil {
		w = t.screen
	}
	_, _ = io.WriteString(w, sequence) // the text that follows meets the same error
}

// Write escapes control characters, so that data cannot control the user's terminal. Colour codes pass if the command
// uses colours. An incomplete UTF-8 character at the end waits for the next write.
func (t *terminal) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := t.partial + string(p)
	text, t.partial = cutPartialCharacter(text)
	var shown strings.Builder
	done := 0
	if t.painted.Load() {
		for _, colour := range colours.FindAllStringIndex(text, -1) {
			shown.WriteString(safetext.Lines(text[done:colour[0]]) + text[colour[0]:colour[1]])
			done = colour[1]
		}
	}
	shown.WriteString(safetext.Lines(text[done:]))
	if _, err := io.WriteString(t.screen, shown.String()); err != nil {
		return 0, err
	}
	return len(p), nil
}

func cutPartialCharacter(text string) (whole, partial string) {
	for at := max(0, len(text)-utf8.UTFMax); at < len(text); at++ {
		if !utf8.FullRuneInString(text[at:]) {
			return text[:at], text[at:]
		}
	}
	return text, ""
}
