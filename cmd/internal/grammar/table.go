// Package grammar finds the command that a line names, with options anywhere, and runs
// its tool. Help and suggestions come from the same table of commands.
package grammar

import (
	"flag"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/contexts"
)

// Table describes all commands.
type Table struct {
	Intro  string // above the groups in the help
	Groups []Group
	Common cli.Command // declares and explains the options that commands share
}

// Group is a section of the help.
type Group struct {
	Title    string
	Brief    bool // the help has room only for the names, which are single words
	Commands []Command
}

// Command is a row of the table. Several verbs may share a tool, which then gets the verb as its first word.
type Command struct {
	Name    string // a word, or a noun and a verb
	Summary string // of a verb; a single word has that of its tool
	Runs    cli.Command
	Lines   bool // see cli.Call

	// Bare says whether the noun alone runs this command.
	Bare Bare

	// Guesses are words, separated by spaces, for which this command is suggested.
	Guesses string
}

// Bare says how a command takes its noun without a verb.
type Bare int

const (
	// WithoutWords runs the command if only options follow the noun, as in "mesh --check".
	WithoutWords Bare = iota + 1

	// WithWords also runs it before words that are no verb, as in "backup FILE".
	WithWords
)

// Commands returns all rows, in the order of the help.
func (t Table) Commands() (all []Command) {
	for _, g := range t.Groups {
		all = append(all, g.Commands...)
	}
	return all
}

// Verbs returns the commands of a noun, such as all "topic ..." commands.
func (t Table) Verbs(noun string) []Command {
	return slices.DeleteFunc(t.Commands(), func(c Command) bool { return c.Noun() != noun || c.Verb() == "" })
}

// Noun returns the first word of the name.
func (c Command) Noun() string {
	noun, _, _ := strings.Cut(c.Name, " ")
	return noun
}

// Verb returns the second word of the name, or nothing.
func (c Command) Verb() string {
	_, verb, _ := strings.Cut(c.Name, " ")
	return verb
}

// Flags returns a new set of all options of the command.
func (c Command) Flags() *flag.FlagSet {
	switch {
	case c.Runs.Tool != nil:
		return cli.NewFlags(c.Name, c.tool).FlagSet
	case c.Runs.Flags != nil:
		return c.Runs.Flags()
	}
	return cli.NewFlagSet(c.Name)
}

// tool declares the command's flags, with support for --context, and makes a --preview end by saying that nothing was
// changed.
func (c Command) tool(f *cli.Flags) cli.Run { return cli.NotePreview(f, contexts.With(c.Runs.Tool)(f)) }

// Option returns the option of that name of any command, or nil.
func (t Table) Option(name string) *flag.Flag {
	for _, c := range t.Commands() {
		if f := cli.LookupFlag(c.Flags(), name); f != nil {
			return f
		}
	}
	return nil
}
