package cli

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Tool declares the flags of a command and returns the function that runs it.
type Tool func(f *Flags) Run

// Run runs a tool with its non-flag arguments. It returns when the work is done or, soon after ctx is done, when the messages that
// the tool holds are safe.
type Run func(ctx context.Context, words []string, std Stdio) error

// ToolCommand returns the Command for a tool. --help prints manual above the flags.
func ToolCommand(name, summary, manual string, t Tool) Command {
	return Command{
		Name:    name,
		Summary: summary,
		Run: func(args []string, std Stdio) int {
			return UntilSignal(func(ctx context.Context) int { return RunTool(ctx, name, manual, t, args, std) })
		},
		Flags:  func() *flag.FlagSet { return NewFlags(name, t).FlagSet },
		Usage:  UsageOf(name, manual),
		Manual: manual,
		Tool:   t,
	}
}

// UntilSignal calls run with a context that SIGINT and SIGTERM cancel.
func UntilSignal(run func(ctx context.Context) (status int)) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// A second signal kills the process, but only after a second: timeout(1) and others send the first one twice.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second, stop) })
	return run(ctx)
}

// Interruptibly returns the result of a read that cannot be cancelled, such as one of standard input. If ctx ends
// first, it returns that error and leaves the read running.
func Interruptibly[T any](ctx context.Context, read func() (T, error)) (none T, _ error) {
	var result T
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		result, err = read()
	}()
	if !sleep.Until(ctx, done) {
		return none, ctx.Err()
	}
	return result, err
}

// RunTool runs a tool with its command line and returns the exit status.
func RunTool(ctx context.Context, name, manual string, t Tool, args []string, std Stdio) int {
	help := func(w io.Writer, f *Flags) { PrintManual(w, manual, f.FlagSet) }
	return Call{Name: name, Hint: name, Tool: t, Usage: UsageOf(name, manual), Help: help}.Run(ctx, args, std)
}

// UsageError is a mistake in the command line, with exit status 2 instead of 1.
type UsageError struct{ error }

// WrongUsage returns a UsageError.
func WrongUsage(format string, args ...any) error {
	return UsageError{fmt.Errorf(format, args...)}
}

// NoWords returns an error if there are arguments other than flags.
func NoWords(words []string) error {
	if len(words) > 0 {
		return WrongUsage("unknown arguments: %v", words)
	}
	return nil
}

// Flags holds the flags of a command.
type Flags struct {
	*flag.FlagSet
	// CountsWords is set by a tool whose arguments may be spelt in more or fewer words than its usage lines show.
	// The tool then returns ErrWords if their number is wrong.
	CountsWords bool

	run     Run
	version bool
	output  Choice             // of --output and --json
	format  Choice             // of -o
	checks  map[string][]Check // by flag
	hints   map[string]string  // by flag
}

// NewFlags returns the flags that a tool declares, and those that all tools have.
func NewFlags(name string, t Tool) *Flags {
	f := &Flags{
		FlagSet: NewFlagSet(name), output: OneOf("text", "json"), format: OneOf("text", "json"),
		checks: map[string][]Check{}, hints: map[string]string{},
	}
	f.run = t(f)
	f.Add(&f.format, "o", "print the result and errors as `text|json`")
	f.Add(&f.output, "output", "like -o `text|json`, but some lists are arrays or an object on each line, and errors are text")
	f.BoolFunc("json", "the same as --output=json", func(s string) error {
		on, err := typed.Switch(s)
		f.output.Word = "text"
		if on {
			f.output.Word = "json"
		}
		return err
	})
	f.Add(&f.version, "version", "print the version and exit")
	return f
}

// NewFlagSet returns a set that leaves all printing to the caller.
func NewFlagSet(name string) *flag.FlagSet {
	f := flag.NewFlagSet(name, flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.Usage = func() {}
	return f
}

// Add declares a flag for field, which holds the default. A word in backquotes in usage names the value. The checks apply only to a
// value given on the command line.
func (f *Flags) Add(field any, name, usage string, checks ...Check) {
	v, ok := field.(flag.Value)
	if !ok {
		v = ValueOf(field)
	}
	f.Var(v, name, usage)
	if len(checks) > 0 {
		f.checks[name] = checks
	}
}

// Given reports whether the command line has set a flag.
func (f *Flags) Given(name string) (given bool) {
	f.Visit(func(option *flag.Flag) { given = given || option.Name == name })
	return given
}

// FromContext reports whether a saved context has set a flag. Only a context changes a flag that was not given.
func (f *Flags) FromContext(name string) bool {
	option := f.Lookup(name)
	return !f.Given(name) && option.Value.String() != option.DefValue
}

func (f *Flags) check() (err error) {
	f.Visit(func(option *flag.Flag) {
		for _, check := range f.checks[option.Name] {
			if wrong := check(option.Value.(flag.Getter).Get()); wrong != "" {
				err = cmp.Or(err, WrongUsage("--%s %s", option.Name, wrong))
			}
		}
	})
	return err
}

// Line is a command line, sorted into options and words.
type Line struct {
	Options []string // each with its value, as in --topic=orders
	Words   []string
}

// ReadLine splits args into options and words, which may come in any order. After "--" there are only words. For an
// option that f lacks, lookupElsewhere tells whether the next argument is its value.
func ReadLine(f *flag.FlagSet, lookupElsewhere func(name string) *flag.Flag, args []string) (l Line) {
	args = Respell(f, args)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			l.Words = append(l.Words, args[i+1:]...)
			break
		}
		if len(arg) < 2 || arg[0] != '-' {
			l.Words = append(l.Words, arg)
			continue
		}
		name, _, hasValue := strings.Cut(strings.TrimPrefix(arg[1:], "-"), "=")
		known := f.Lookup(name)
		if known == nil {
			known = lookupElsewhere(name)
		}
		if !hasValue && known != nil && TakesValue(known) && i+1 < len(args) {
			i++
			arg += "=" + args[i]
		}
		l.Options = append(l.Options, arg)
	}
	return l
}

// ParseWords sets the flags that args hold, and returns the words.
func (f *Flags) ParseWords(args []string) (words []string, err error) {
	l := ReadLine(f.FlagSet, f.Lookup, args)
	if err := f.Parse(l.Options); err != nil {
		return nil, f.explain(err)
	}
	return l.Words, nil
}

var attachedValue = regexp.MustCompile(`^-([a-z])([0-9]+|json|text)$`)

// Respell returns args with the usual names of flags that are typed in another case or with underscores. It reads -n1 as -n=1.
func Respell(f *flag.FlagSet, args []string) []string {
	args = slices.Clone(args)
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if short := attachedValue.FindStringSubmatch(args[i]); short != nil && f.Lookup(short[1]) != nil {
			args[i] = "-" + short[1] + "=" + short[2]
		}
		rest, isFlag := strings.CutPrefix(args[i], "-")
		name, _, hasValue := strings.Cut(strings.TrimPrefix(rest, "-"), "=")
		known := LookupFlag(f, name)
		if !isFlag || known == nil {
			continue
		}
		args[i] = strings.Replace(args[i], name, known.Name, 1)
		if !hasValue && TakesValue(known) {
			i++ // its value
		}
	}
	return args
}

// otherNames maps a name that a command may lack to the one that it has for the same thing.
var otherNames = map[string]string{"dry-run": "preview", "preview": "dry-run", "wait": "grace"}

// LookupFlag finds a flag despite other case, underscores or a synonym such as dry-run for preview. It returns nil if
// there is none.
func LookupFlag(f *flag.FlagSet, name string) *flag.Flag {
	if len(name) <= 1 { // a single letter may mean something else as a capital
		return f.Lookup(name)
	}
	return cmp.Or(f.Lookup(name), f.Lookup(typed.Name(name)), f.Lookup(otherNames[typed.Name(name)]))
}

// TakesValue reports whether a flag needs a value, unlike one that turns something on.
func TakesValue(f *flag.Flag) bool {
	onOff, ok := f.Value.(interface{ IsBoolFlag() bool })
	return !ok || !onOff.IsBoolFlag()
}

// Hint explains a flag that the command lacks. Use it if users know the flag from a related command, and
// the nearest name would mislead them.
func (f *Flags) Hint(name, text string) { f.hints[name] = text }

// explain is like ExplainFlagError, but prefers the command's hint to a suggestion.
func (f *Flags) explain(err error) error {
	if name, unknown := unknownFlag(err); unknown && f.hints[name] != "" {
		return UsageError{fmt.Errorf("%w (%s)", err, f.hints[name])}
	}
	return ExplainFlagError(f.FlagSet, err)
}

// unknownFlag returns the name of the flag that Parse did not know, in its usual spelling.
func unknownFlag(err error) (name string, ok bool) {
	name, ok = strings.CutPrefix(err.Error(), "flag provided but not defined: -")
	return typed.Name(name), ok
}

// ExplainFlagError turns an error of Parse into a UsageError, with a suggestion for a misspelt flag. It returns flag.ErrHelp
// unchanged.
func ExplainFlagError(f *flag.FlagSet, err error) error {
	if errors.Is(err, flag.ErrHelp) {
		return err
	}
	if name, unknown := unknownFlag(err); unknown {
		var names []string
		f.VisitAll(func(option *flag.Flag) { names = append(names, option.Name) })
		if near, ok := Nearest(name, names); ok {
			err = fmt.Errorf("%w (did you mean --%s?)", err, near)
		}
	}
	return UsageError{err}
}

// PrintManual writes a manual and the flags below it.
func PrintManual(w io.Writer, manual string, f *flag.FlagSet) {
	fmt.Fprint(w, manual)
	title := "\nOptions:\n"
	f.VisitAll(func(option *flag.Flag) {
		fmt.Fprint(w, title)
		title = ""
		kind, usage := flag.UnquoteUsage(option)
		if option.DefValue != "0" && option.DefValue != "0s" { // zero defaults are not shown
			usage += DefaultNote(option.DefValue, kind)
		}
		PrintOption(w, option.Name, kind, usage)
	})
}

// helpWidth is the line width of --help.
const helpWidth = 80

// PrintOption writes a flag for --help.
func PrintOption(w io.Writer, name, kind, text string) {
	if len(name) > 1 {
		name = "-" + name
	}
	if kind != "" {
		name += " <" + kind + ">"
	}
	fmt.Fprintf(w, "  -%s\n", name)
	PrintWrapped(w, "        ", text)
}

// PrintWrapped writes a text in indented lines that fit a terminal.
func PrintWrapped(w io.Writer, indent, text string) {
	indent = strings.TrimSuffix(indent, " ") // each word brings one
	line := indent
	for _, word := range strings.Fields(text) {
		if len(line)+1+len(word) > helpWidth && line != indent {
			fmt.Fprintln(w, line)
			line = indent
		}
		line += " " + word
	}
	fmt.Fprintln(w, line)
}

// DefaultNote returns the " (default ...)" suffix for --help, or "" for an empty or false default.
func DefaultNote(text, kind string) string {
	switchedOff := kind == "" && text == "false" // a switch takes no value, so it has no kind
	switch {
	case text == "" || switchedOff:
		return ""
	case strings.ContainsAny(text, " \n"):
		return fmt.Sprintf(" (default %q)", text)
	}
	return " (default " + text + ")"
}
