package grammar

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// Entry is a line of the help: a command with its summary, or a noun with its verbs.
type Entry struct{ Word, Text string }

// Entries returns the help lines of a group of commands: a one-word command with its summary, or a noun with all its
// verbs.
func (g Group) Entries() (all []Entry) {
	for _, c := range g.Commands {
		switch last := len(all) - 1; {
		case c.Verb() == "":
			all = append(all, Entry{c.Name, c.Runs.Summary})
		case last >= 0 && all[last].Word == c.Noun():
			all[last].Text += " " + c.Verb()
		default:
			all = append(all, Entry{c.Noun(), c.Verb()})
		}
	}
	return all
}

func (t Table) printOverview(w io.Writer) {
	fmt.Fprint(w, t.Intro)
	for _, g := range t.Groups {
		fmt.Fprintf(w, "\n%s:\n", g.Title)
		if g.Brief {
			cli.PrintWrapped(w, "  ", strings.Join(cli.Map(g.Commands, Command.Noun), ", "))
			continue
		}
		for _, e := range g.Entries() {
			fmt.Fprintf(w, "  %-12s %s\n", e.Word, e.Text)
		}
	}
	fmt.Fprint(w, "\nnsqmesh COMMAND -h explains one; nsqmesh help options: --address, -o json, ...\n")
}

// printNoun lists the verbs of a noun. If one tool runs them all, its manual does that.
func (t Table) printNoun(w io.Writer, verbs []Command) {
	first := verbs[0]
	if !slices.ContainsFunc(verbs, func(c Command) bool { return c.Runs.Name != first.Runs.Name }) {
		t.printManual(w, first.Runs.Manual, first.Flags())
		return
	}
	fmt.Fprintf(w, "usage: nsqmesh %s VERB [options] ...\n\n", first.Noun())
	for _, c := range verbs {
		fmt.Fprintf(w, "  %-9s %s\n", c.Verb(), c.Summary)
	}
	fmt.Fprintf(w, "\nnsqmesh %s VERB -h explains one, with examples.\n", first.Noun())
}

// printManual prints a manual with the options that are special to its command.
func (t Table) printManual(w io.Writer, manual string, flags *flag.FlagSet) {
	own, common := cli.NewFlagSet(""), t.commonFlags()
	flags.VisitAll(func(f *flag.Flag) {
		shared := common.Lookup(f.Name)
		if shared == nil || shared.Usage != f.Usage || shared.DefValue != f.DefValue {
			own.Var(f.Value, f.Name, f.Usage)
			own.Lookup(f.Name).DefValue = f.DefValue // Var takes the current value for the default
		}
	})
	cli.PrintManual(w, manual, own)
	examples := "-o json"
	if flags.Lookup("context") != nil {
		examples = "--address, --context, --token-file, -o json"
	}
	fmt.Fprintf(w, "\nnsqmesh help options explains %s.\n", examples)
}

func (t Table) commonFlags() *flag.FlagSet { return Command{Runs: t.Common}.Flags() }
