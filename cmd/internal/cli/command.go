// Package cli holds the code that all nsqmesh commands share: describing and running a command, its flags and manual, exit statuses,
// and output for people (console, tables, colour) and for scripts (JSON).
//
// It keeps no state between commands and contacts no node. Console owns the progress line at the bottom of the terminal and guards
// it with its lock.
package cli

import (
	"flag"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/nsqio/go-nsq"
)

// Exit statuses, the same as in the stock NSQ programs.
const (
	ExitOK    = 0
	ExitFault = 1 // the command failed
	ExitUsage = 2 // the command line is invalid
)

// ExitWouldChange tells a CI job that a preview has found differences.
const ExitWouldChange = 3

// Stdio holds the streams and environment that a command may use.
type Stdio struct {
	In       io.Reader
	Out, Err io.Writer
	Environ  []string
	JSON     bool   // print results as JSON
	Target   string // the mesh or data directory that the command works on, which its questions name

	object *object // nil without -o json
}

// Command is a subcommand of nsqmesh. Run gets the arguments after its name and handles -h itself.
type Command struct {
	Name    string
	Summary string
	Run     func(args []string, std Stdio) int
	Flags   func() *flag.FlagSet // for shell completion; nil if it has no flags
	Usage   Usage                // for shell completion
	Manual  string
	Tool    Tool // nil if Run parses the arguments in its own way
}

// Show prints v as one JSON object with -o json, or as plain JSON with --json. Otherwise it calls text to print it.
func (std Stdio) Show(v any, text func(std Stdio)) error {
	if std.object != nil {
		return std.object.show(std.Out, v)
	}
	if std.JSON {
		return PrintJSON(std.Out, v)
	}
	out := &checkedWriter{Writer: std.Out}
	std.Out = out
	text(std)
	return out.err
}

// Done returns err if it is not nil, and otherwise prints a confirmation. With -o json it saves the confirmation for
// the result object instead, and with --json it omits it.
func Done(std Stdio, err error, format string, args ...any) error {
	if err == nil && std.object != nil {
		std.object.done = fmt.Sprintf(format, args...)
	}
	if err == nil && !std.JSON {
		_, err = fmt.Fprintf(std.Out, format+"\n", args...)
	}
	return err
}

// CheckOutput runs a command and fails if its output could not be written, on a full disk for example. It also escapes
// control characters on a terminal. So commands need not do either themselves.
func CheckOutput(std Stdio, run func(Stdio) int) int {
	out := &checkedWriter{Writer: escapeOnTerminal(std.Out)}
	std.Out, std.Err = out, escapeOnTerminal(std.Err)
	status := run(std)
	if out.err == nil || status != ExitOK {
		return status
	}
	fmt.Fprintf(std.Err, "nsqmesh: write output: %v\n", out.err)
	return ExitFault
}

// checkedWriter keeps its first error, and writes nothing after it.
type checkedWriter struct {
	io.Writer
	err error
}

func (c *checkedWriter) Write(p []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	n, err := c.Writer.Write(p)
	c.err = err
	return n, err
}

// EnvPrefix starts the name of every environment variable that sets an option.
const EnvPrefix = "NSQMESH_"

// LookupVariable returns the value of name in environ. If it is set more than once, the last one wins.
func LookupVariable(environ []string, name string) string {
	for _, entry := range slices.Backward(environ) {
		if n, v, _ := strings.Cut(entry, "="); n == name {
			return v
		}
	}
	return ""
}

// StockVersion is the nsqd version whose protocols and API we implement. Clients and nsqadmin see it (IDENTIFY, /info,
// registrations, nsqd.dat) and infer features from it.
const StockVersion = "1.3.0"

// version is the nsqmesh release, shown by --version, logs and admin pages. A release build sets it when linking (-X
// github.com/nsqmesh/nsqmesh/cmd/internal/cli.version=1.2.3).
var version string

// ProductVersion returns the nsqmesh release, falling back to the module version in the build info.
func ProductVersion() string {
	if version != "" {
		return strings.TrimPrefix(version, "v")
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return strings.TrimPrefix(info.Main.Version, "v")
	}
	return "0.0.0-dev"
}

func VersionLine() string {
	return fmt.Sprintf("nsqmesh v%s (nsqd v%s compatible, built w/%s)", ProductVersion(), StockVersion, runtime.Version())
}

func VersionCommand() Command {
	return Command{
		Name:    "version",
		Summary: "print the version",
		Run: func(args []string, std Stdio) int {
			if asksForObject(args) { // CheckOutput reports a failed write
				_ = PrintJSON(std.Out, map[string]string{"version": ProductVersion(), "nsqd": StockVersion, "go": runtime.Version()})
			} else {
				fmt.Fprintln(std.Out, VersionLine())
			}
			return ExitOK
		},
	}
}

func UserAgent(tool string) string {
	return fmt.Sprintf("nsqmesh_%s/%s go-nsq/%s", tool, ProductVersion(), nsq.VERSION)
}
