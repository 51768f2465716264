package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// ErrDeclined means that a person did not agree to what a command was about to do.
var ErrDeclined = errors.New("nothing was changed")

// Consent asks a person at a terminal before a command does something that cannot be taken back. Scripts are never asked, and a
// nil Consent asks nobody.
type Consent struct {
	// InputIsData says that the command has read its data from standard input, so a pipe there is no sign of a script.
	InputIsData bool

	yes bool
}

// NewConsent declares the flag that answers the question in advance.
func NewConsent(f *Flags) *Consent {
	c := &Consent{}
	f.Add(&c.yes, "yes", "do not ask at a terminal")
	return c
}

// Asks reports whether Ask would wait for an answer. If standard input is no terminal, as in "echo y |", nobody is
// asked, unless it holds the command's data. The answer then comes from the controlling terminal.
func (c *Consent) Asks(std Stdio) bool {
	if c == nil || c.yes || !IsTerminal(std.Err) {
		return false
	}
	if IsTerminal(std.In) {
		return true
	}
	if !c.InputIsData {
		return false
	}
	keyboard, err := os.Open(controllingTerminal)
	return err == nil && keyboard.Close() == nil
}

// Ask prints warnings. If there are any and a person is there, it asks the question and returns ErrDeclined unless the answer is yes.
func (c *Consent) Ask(ctx context.Context, std Stdio, question string, warnings []string) error {
	for _, w := range warnings {
		fmt.Fprintln(std.Err, NewPaint(std.Err, std.Environ).Warn("warning:"), w)
	}
	if len(warnings) == 0 || !c.Asks(std) {
		return nil
	}
	if !IsTerminal(std.In) {
		keyboard, err := os.Open(controllingTerminal)
		if err != nil {
			return fmt.Errorf("ask at the terminal: %w", err)
		}
		defer keyboard.Close()
		std.In = keyboard
	}
	if std.Target != "" {
		question = strings.TrimSuffix(question, "?") + " in " + HideSecrets(std.Target) + "?"
	}
	fmt.Fprintf(std.Err, "%s [y/N] ", question)
	line, _ := Interruptibly(ctx, func() (string, error) { return bufio.NewReader(std.In).ReadString('\n') })
	if answer := strings.ToLower(strings.TrimSpace(line)); answer == "y" || answer == "yes" {
		return nil
	}
	if ctx.Err() != nil {
		fmt.Fprintln(std.Err)
	}
	return ErrDeclined
}
