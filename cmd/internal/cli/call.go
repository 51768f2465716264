package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
)

// Call is one run of a tool.
type Call struct {
	Name  string // begins errors
	Hint  string // the command whose help a usage error points to
	Tool  Tool
	Usage Usage
	Help  func(w io.Writer, f *Flags)
	Lines bool // the tool prints a JSON object for each item of a list that ends
}

// Run parses args, runs the tool and returns the exit status.
func (c Call) Run(ctx context.Context, args []string, std Stdio) int {
	flags := NewFlags(c.Name, c.Tool)
	return c.RunLine(ctx, flags, ReadLine(flags.FlagSet, flags.Lookup, args), std)
}

// RunLine is like Run, for a caller that has already declared the tool's flags and split the command line.
func (c Call) RunLine(ctx context.Context, flags *Flags, line Line, std Stdio) int {
	args, words := line.Options, line.Words
	err := flags.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		c.Help(std.Out, flags)
		return ExitOK
	case err != nil:
		return c.Fail(flags.explain(err), args, std)
	case flags.version:
		return VersionCommand().Run(args, std)
	}
	countWordsHere := !flags.CountsWords // some tools count their arguments themselves
	if err := cmp.Or(c.Usage.check(words, countWordsHere), flags.check()); err != nil {
		return c.Fail(err, args, std)
	}
	if flags.format.Word == "json" { // -o json prints exactly one object, unlike --json and --output
		std.object = &object{lines: c.Lines}
	}
	std.JSON = flags.output.Word == "json" || std.object != nil
	err = flags.run(ctx, words, std)
	status := ExitOK
	switch {
	case errors.Is(err, ErrWouldChange):
		status, err = ExitWouldChange, nil
	case errors.Is(err, ErrWords) && len(words) > 0:
		err = c.Usage.misuse(words[0])
	}
	if std.object != nil {
		err = cmp.Or(err, std.object.end(std.Out, err == nil))
	}
	if err != nil {
		return c.Fail(err, args, std)
	}
	return status
}

// ErrWouldChange ends a tool with ExitWouldChange. It is no failure, and is not printed.
var ErrWouldChange = errors.New("something would change")

// ErrWords ends a tool with the usage lines of its verb.
var ErrWords = WrongUsage("wrong number of arguments")

// Fail prints an error, as JSON if args hold -o json, and returns the exit status.
func (c Call) Fail(err error, args []string, std Stdio) int {
	code, status, text := "failed", ExitFault, HideSecrets(err.Error())
	var usage UsageError
	var coded codedError
	switch {
	case errors.As(err, &usage):
		code, status = "usage", ExitUsage
	case errors.Is(err, context.Canceled):
		code, text = "interrupted", "interrupted"
	case errors.As(err, &coded):
		code = coded.code
	}
	if asksForObject(args) {
		_ = PrintJSON(std.Err, map[string]any{"error": map[string]string{"code": code, "message": text}}) // nowhere left to report that
		return status
	}
	if status == ExitUsage && c.Hint != "" {
		text += " (nsqmesh " + c.Hint + " -h explains)"
	}
	fmt.Fprintf(std.Err, "%s: %s\n", strings.TrimSpace("nsqmesh "+c.Name), text)
	return status
}

// codedError tells a script what exit status 1 means.
type codedError struct {
	error
	code string
}

func (e codedError) Unwrap() error { return e.error }

// Incomplete returns the error of a command whose result lacks some nodes.
func Incomplete(format string, args ...any) error {
	return codedError{fmt.Errorf(format, args...), "incomplete"}
}

// NotFound returns the error of a command that has looked everywhere and found no such thing.
func NotFound(format string, args ...any) error {
	return codedError{fmt.Errorf(format, args...), "not_found"}
}

// IsNotFound reports whether an error comes from NotFound.
func IsNotFound(err error) bool {
	coded, _ := errors.AsType[codedError](err)
	return coded.code == "not_found"
}
