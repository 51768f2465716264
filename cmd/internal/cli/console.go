package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"sync"
	"time"
	"unicode"

	"github.com/mattn/go-runewidth"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const redrawEvery = 250 * time.Millisecond // of the line that shows progress

// Console prints messages to standard error: permanent lines and, on a terminal, a progress line at the bottom.
type Console struct {
	mu     sync.Mutex
	w      io.Writer
	Live   bool   // w is a terminal
	Lines  bool   // without a terminal, print progress as one line per second
	status string // the progress line
}

func NewConsole(std Stdio) *Console {
	return &Console{w: std.Err, Live: obeysEscapes(std.Err, std.Environ)}
}

// Say prints a permanent line.
func (c *Console) Say(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.erase()
	fmt.Fprintln(c.w, HideSecrets(fmt.Sprintf(format, args...)))
	fmt.Fprint(c.w, c.status)
}

// show replaces the progress line, or removes it if status is empty.
func (c *Console) show(status string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.erase()
	c.status = status
	fmt.Fprint(c.w, c.status)
}

func (c *Console) erase() {
	if c.status != "" {
		Steer(c.w, "\r\x1b[K")
	}
}

// Follow updates the progress line until the returned function is called. Without a terminal, and without Lines, it does nothing.
func (c *Console) Follow(status func() string) (end func()) {
	every, show := redrawEvery, c.show
	switch {
	case c.Live:
	case c.Lines:
		every, show = time.Second, func(status string) { c.Say("%s", status) }
	default:
		return func() {}
	}
	ctx, stop := context.WithCancel(context.Background())
	var drawing sync.WaitGroup
	drawing.Go(func() {
		for sleep.For(ctx, every) {
			show(status())
		}
		c.show("")
	})
	return func() {
		stop()
		drawing.Wait()
	}
}

// Output prints a log line. It lets a Console serve as the logger of a go-nsq client.
func (c *Console) Output(_ int, line string) error {
	c.Say("%s", line)
	return nil
}

// unescapedControls matches the control characters that JSON may hold unescaped.
var unescapedControls = regexp.MustCompile(`[\x7f-\x9f]`)

// PrintJSON writes v as one line of JSON, which is safe to show in a terminal.
func PrintJSON(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if bytes.ContainsFunc(b, unicode.IsControl) {
		b = unescapedControls.ReplaceAllFunc(b, func(c []byte) []byte { return fmt.Appendf(nil, `\u%04x`, bytes.Runes(c)[0]) })
	}
	_, err = w.Write(append(b, '\n'))
	return err
}

// Paint colours words if the output is a terminal.
type Paint bool

// NewPaint enables colours if w is a terminal that has them, and NO_COLOR is empty. It also tells the writer that
// escapes control characters to let colour codes through.
func NewPaint(w io.Writer, environ []string) Paint {
	if t := terminalOf(w); t != nil {
		t.painted.Store(true)
	}
	return Paint(LookupVariable(environ, "NO_COLOR") == "" && obeysEscapes(w, environ))
}

func (p Paint) Good(s string) string  { return p.colour("32", s) }
func (p Paint) Warn(s string) string  { return p.colour("33", s) }
func (p Paint) Bad(s string) string   { return p.colour("31", s) }
func (p Paint) Title(s string) string { return p.colour("1", s) }

var colours = regexp.MustCompile("\x1b\\[(0|1|3[123])m")

// visibleWidth counts the columns that s takes in a terminal, without colour codes.
func visibleWidth(s string) int { return runewidth.StringWidth(colours.ReplaceAllString(s, "")) }

func (p Paint) colour(code, s string) string {
	if !p || s == "" {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}
