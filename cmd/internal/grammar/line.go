package grammar

import (
	"flag"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
)

// line is a command line, sorted into options and words.
type line struct {
	options []string // each with its value, as in --topic=orders
	words   []string
	stopped bool // parsing the options will fail or print the help, so the words do not matter
}

// split sorts args by the flags of a command. An option of another command keeps its value too, so that the error is about the option.
func (t Table) split(flags *flag.FlagSet, args []string) (l line) {
	args = cli.Respell(flags, args)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			l.words = append(l.words, args[i+1:]...)
			break
		}
		if len(arg) < 2 || arg[0] != '-' {
			l.words = append(l.words, arg)
			continue
		}
		name, _, hasValue := cutOption(arg)
		known := flags.Lookup(name)
		if known == nil {
			l.stopped = true
			known = t.Option(name)
		}
		switch {
		case hasValue || known == nil || !cli.TakesValue(known):
		case i+1 == len(args):
			l.stopped = true
		default:
			i++
			arg += "=" + args[i]
		}
		l.options = append(l.options, arg)
	}
	return l
}

func cutOption(arg string) (name, value string, hasValue bool) {
	return strings.Cut(strings.TrimPrefix(arg[1:], "-"), "=")
}

// take removes an option and returns its values.
func (l *line) take(option string) (values []string) {
	var kept []string
	for _, arg := range l.options {
		if name, value, _ := cutOption(arg); name == option {
			values = append(values, value)
		} else {
			kept = append(kept, arg)
		}
	}
	l.options = kept
	return values
}

// shift removes the first word and returns it.
func (l *line) shift() string {
	first := l.words[0]
	l.words = l.words[1:]
	return first
}

// add adds an option once for each value.
func (l *line) add(option string, values ...string) {
	for _, value := range values {
		l.options = append(l.options, "--"+option+"="+value)
	}
}

func (l *line) asksForHelp() bool {
	return slices.ContainsFunc(l.options, func(arg string) bool {
		name, _, _ := cutOption(arg)
		return name == "h" || name == "help"
	})
}

// args returns the line as a tool parses it.
func (l *line) args() []string {
	if l.stopped || len(l.words) == 0 {
		return l.options
	}
	return slices.Concat(l.options, []string{"--"}, l.words)
}
