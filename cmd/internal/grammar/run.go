package grammar

import (
	"context"
	"errors"
	"flag"
	"io"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// Match is the command that a command line names.
type Match struct {
	Command
	cli.Line          // without the name, except for the verb of a tool that has several
	spelling []string // of the name, as typed
}

// Find returns the command with the longest spelling that args begin with, options aside.
func (t Table) Find(args []string) (best Match, found bool) {
	for _, c := range t.Commands() {
		for _, spelling := range []string{c.Name, c.Noun()} {
			m, ok := t.match(c, spelling, args)
			if ok && len(m.spelling) > len(best.spelling) {
				best, found = m, true
			}
		}
	}
	return best, found
}

// match reports whether args, options aside, begin with spelling, the name or the noun of c. A bare noun does not match
// with -h, which asks for all its verbs.
func (t Table) match(c Command, spelling string, args []string) (Match, bool) {
	bareNoun := spelling != c.Name
	name := strings.Fields(spelling)
	if (bareNoun && c.Bare == 0) || !slices.Contains(args, name[len(name)-1]) {
		return Match{}, false
	}
	line := cli.ReadLine(c.Flags(), t.Option, args)
	if len(line.Words) < len(name) || !slices.Equal(line.Words[:len(name)], name) {
		return Match{}, false
	}
	line.Words = line.Words[len(name):]
	extraWords := len(line.Words) > 0 && c.Bare != WithWords
	if bareNoun && (slices.ContainsFunc(line.Options, isHelp) || extraWords) {
		return Match{}, false
	}
	if c.Runs.Name != c.Name { // several verbs share the tool, so it needs the verb
		line.Words = append([]string{c.Verb()}, line.Words...)
	}
	return Match{c, line, name}, true
}

func isHelp(option string) bool { return optionName(option) == "h" || optionName(option) == "help" }

func optionName(option string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(option[1:], "-"), "=")
	return name
}

// Run runs a command line and returns the exit status.
func (t Table) Run(args []string, std cli.Stdio) int {
	m, found := t.Find(args)
	switch {
	case !found:
		return t.runWithoutCommand(args, std)
	case m.Runs.Tool != nil:
		return t.runTool(m, std)
	case args[0] == m.Name: // the command parses its own arguments, as serve does like a stock nsqd
		return m.Runs.Run(args[1:], std)
	}
	return m.Runs.Run(slices.Concat(m.Words, m.Options), std)
}

// runTool runs a matched command until it ends or gets a stop signal.
func (t Table) runTool(m Match, std cli.Stdio) int {
	call := cli.Call{Name: m.Runs.Name, Hint: m.Name, Usage: m.Runs.Usage, Lines: m.Lines}
	call.Help = func(w io.Writer, f *cli.Flags) { t.printManual(w, m.Runs.Manual, f.FlagSet) }
	if err := settingsAsOptions(m); err != nil {
		return call.Fail(err, m.Options, std)
	}
	flags := cli.NewFlags(call.Name, m.tool)
	return cli.UntilSignal(func(ctx context.Context) int { return call.RunLine(ctx, flags, m.Line, std) })
}

// runWithoutCommand handles a command line that matches no command: it prints help if asked, and otherwise a usage
// error.
func (t Table) runWithoutCommand(args []string, std cli.Stdio) int {
	line := cli.ReadLine(cli.NewFlagSet(""), t.Option, args)
	switch {
	case len(args) == 0:
		t.printOverview(std.Err)
		return cli.ExitUsage
	case len(line.Words) == 0 && slices.ContainsFunc(line.Options, isHelp):
		return t.runHelp(nil, std)
	case len(line.Words) == 0:
		return cli.Call{}.Fail(t.missingCommand(line.Options), args, std)
	case line.Words[0] == "help" || line.Words[0] == "h":
		return t.runHelp(line.Words[1:], std)
	case len(t.Verbs(line.Words[0])) > 0:
		return t.runNoun(line.Words[0], args, std)
	}
	return cli.Call{}.Fail(t.unknownCommand(line.Words[0]), args, std)
}

// runHelp treats "help topic list" as "topic list -h".
func (t Table) runHelp(words []string, std cli.Stdio) int {
	switch {
	case len(words) == 0 || words[0] == "help":
		t.printOverview(std.Out)
	case words[0] == t.Common.Name:
		cli.PrintManual(std.Out, t.Common.Manual, t.commonFlags())
	default:
		return t.Run(append([]string{"-h"}, words[:min(2, len(words))]...), std)
	}
	return cli.ExitOK
}

// runNoun handles a line such as "nsqmesh topic" whose verb is missing or unknown: it prints help, the version or a
// usage error. It accepts the options of all the noun's verbs, so that the error is about the verb.
func (t Table) runNoun(noun string, args []string, std cli.Stdio) int {
	verbs := t.Verbs(noun)
	flags := &cli.Flags{FlagSet: cli.NewFlagSet(noun)}
	for _, c := range verbs {
		c.Flags().VisitAll(func(f *flag.Flag) {
			if flags.Lookup(f.Name) == nil {
				flags.Var(f.Value, f.Name, f.Usage)
			}
		})
	}
	words, err := flags.ParseWords(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		t.printNoun(std.Out, verbs)
		return cli.ExitOK
	case err != nil:
	case flags.Lookup("version").Value.String() == "true":
		return cli.VersionCommand().Run(args, std)
	case len(words) < 2:
		err = cli.WrongUsage("what to do? %s", strings.Join(cli.Map(verbs, Command.Verb), ", "))
	default:
		err = t.unknownVerb(verbs, words[1])
	}
	return cli.Call{Name: noun, Hint: verbs[0].Noun()}.Fail(err, args, std)
}
