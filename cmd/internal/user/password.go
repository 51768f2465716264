package user

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

var errPasswordsDiffer = errors.New("the two passwords differ")

// askPassword prompts twice on a terminal, without echo. If the input is not a terminal, it reads the first line.
func askPassword(ctx context.Context, name string, std cli.Stdio) (string, error) {
	if in, ok := std.In.(*os.File); ok && cli.IsTerminal(in) {
		return promptPassword(ctx, name, int(in.Fd()), std.Err)
	}
	text, err := textfile.NewReader(io.LimitReader(std.In, 4096), textfile.UTF8)
	if err != nil {
		return "", fmt.Errorf("read password: %w", err)
	}
	line, err := text.ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("read password: %w", err)
	}
	if !utf8.ValidString(line) {
		return "", errors.New("the password is not in UTF-8, so no browser could send it")
	}
	return strings.TrimRight(line, "\r\n"), nil
}

func promptPassword(ctx context.Context, name string, terminal int, prompt io.Writer) (string, error) {
	before, err := term.GetState(terminal)
	if err != nil {
		return "", fmt.Errorf("read password: %w", err)
	}
	defer func() { _ = term.Restore(terminal, before) }() // an interrupted read leaves the echo off
	var typed [2]string
	for i, ask := range []string{"password of " + name + ": ", "repeat password: "} {
		fmt.Fprint(prompt, ask)
		line, err := cli.Interruptibly(ctx, func() ([]byte, error) { return term.ReadPassword(terminal) })
		fmt.Fprintln(prompt)
		if err != nil {
			return "", fmt.Errorf("read password: %w", err)
		}
		typed[i] = string(line)
	}
	if typed[0] != typed[1] {
		return "", errPasswordsDiffer
	}
	return typed[0], nil
}
