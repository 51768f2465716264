package main

import (
	"cmp"
	"context"
	"flag"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/contexts"
	"github.com/nsqmesh/nsqmesh/cmd/internal/grammar"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const completionManual = `nsqmesh completion prints a script that makes a shell complete commands,
options, topics, channels, nodes and the settings of policies.

usage: nsqmesh completion bash|zsh|fish

    eval "$(nsqmesh completion bash)"
        in ~/.bashrc, or ~/.bash_profile on macOS

    eval "$(nsqmesh completion zsh)"
        in ~/.zshrc, after "autoload -U compinit; compinit"

    nsqmesh completion zsh > "${fpath[1]}/_nsqmesh"
        or once, if you may write there

    nsqmesh completion fish > ~/.config/fish/completions/nsqmesh.fish
        once
`

// The scripts delegate to "nsqmesh completion words". It prints the candidates for the last word, each with a description after a
// tab, or nothing if the shell should complete file names.
var completionScripts = map[string]string{
	"bash": `_nsqmesh() {
    local typed=( "${COMP_WORDS[@]:1:COMP_CWORD}" ) # before IFS changes, or bash 3.2 joins them
    local IFS=$'\n'
    COMPREPLY=( $(nsqmesh completion words -- "${typed[@]}" 2>/dev/null) )
    COMPREPLY=( "${COMPREPLY[@]%%$'\t'*}" )
    [[ ${COMPREPLY[0]} == *= ]] && compopt -o nospace 2>/dev/null
    return 0
}

complete -o bashdefault -o default -F _nsqmesh nsqmesh
`,
	"zsh": `#compdef nsqmesh

_nsqmesh() {
    local line end=' '
    local -a all shown
    for line in ${(f)"$(nsqmesh completion words -- "${(@)words[2,CURRENT]}" 2>/dev/null)"}; do
        all+=( "${line%%$'\t'*}" )
        shown+=( "${line/$'\t'/  }" )
    done
    (( $#all )) || { _files; return }
    [[ $all[1] == *= ]] && end=''
    compadd -l -d shown -S "$end" -a all
}

if [[ $funcstack[1] == _nsqmesh ]]; then
    _nsqmesh "$@"
else
    compdef _nsqmesh nsqmesh
fi
`,
	"fish": `function __nsqmesh
    set -l before (commandline -opc)
    set -l last (commandline -ct)
    set -e before[1]
    set -l all (nsqmesh completion words -- $before "$last" 2>/dev/null)
    if test (count $all) -gt 0
        printf '%s\n' $all
    else
        __fish_complete_path "$last"
    end
end

complete -c nsqmesh -f -a '(__nsqmesh)'
`,
}

func completionCommand() cli.Command {
	return cli.ToolCommand("completion", "print a shell completion script", completionManual, func(f *cli.Flags) cli.Run {
		f.CountsWords = true // runCompletion checks its arguments itself, because the usage line hides "words ARG..."
		return runCompletion
	})
}

// runCompletion prints a shell's completion script. That script calls back with "words ARG..." to get the candidates.
func runCompletion(ctx context.Context, words []string, std cli.Stdio) error {
	if len(words) > 1 && words[0] == "words" {
		all := parsePartialLine(words[1:]).complete(ctx, std)
		return std.Show(all, func(std cli.Stdio) { cli.PrintLines(std.Out, "", all) })
	}
	script := completionScripts[strings.Join(words, " ")]
	if script == "" {
		return cli.WrongUsage("name the shell: nsqmesh completion bash|zsh|fish")
	}
	_, err := io.WriteString(std.Out, script)
	return err
}

// partialLine is a partly typed command line.
type partialLine struct {
	command    grammar.Match
	words      []string // without flags and without the last one
	flags      map[string]string
	flag       *flag.Flag // whose value is being typed, or nil
	last       string
	flagPrefix string // prefix that candidates must repeat, such as "--topic="
	keptByBash string // start of the last word that candidates must leave out, because bash has split it there
}

// parsePartialLine analyses a command line for shell completion. The last argument is the word being typed. It finds
// the command, the flags so far, and the flag whose value that word is, if any.
func parsePartialLine(args []string) *partialLine {
	table, partial := commandTable(), &partialLine{flags: map[string]string{}}
	args, partial.keptByBash = rejoin(args)
	args, partial.last = args[:len(args)-1], args[len(args)-1]
	partial.command, _ = table.Find(args)
	flags := partial.command.Flags()
	line := cli.ReadLine(flags, table.Option, args)
	partial.words = line.Words
	awaitsValue := ""
	for _, option := range line.Options {
		name, value, hasValue := strings.Cut(strings.TrimLeft(option, "-"), "=")
		if hasValue {
			partial.flags[name] = value
		} else {
			awaitsValue = name // only the last option can lack a value that it needs
		}
	}
	if name, value, found := strings.Cut(partial.last, "="); found && strings.HasPrefix(name, "-") {
		awaitsValue, partial.last, partial.flagPrefix = strings.TrimLeft(name, "-"), value, name+"="
	}
	if f := cmp.Or(flags.Lookup(awaitsValue), table.Option(awaitsValue)); f != nil && cli.TakesValue(f) {
		partial.flag = f
	}
	return partial
}

// rejoin undoes bash's splitting at ":" and "=". It also returns the part of the last word that bash does not replace.
func rejoin(words []string) (joined []string, kept string) {
	splits := func(word string) bool { return word == ":" || word == "=" }
	for i, word := range words {
		kept = ""
		if i > 0 && (splits(word) || splits(words[i-1])) {
			whole := &joined[len(joined)-1]
			*whole += word
			kept = (*whole)[:strings.LastIndexAny(*whole, ":=")+1]
		} else {
			joined = append(joined, word)
		}
	}
	return joined, kept
}

// describeFlag returns a flag's placeholder and its help text.
func describeFlag(f *flag.Flag) (kind, usage string) {
	kind, usage = flag.UnquoteUsage(f)
	if v, ok := f.Value.(cli.Value); ok && !strings.Contains(f.Usage, "`") {
		kind = v.Kind()
	}
	return kind, usage
}

// complete returns the shell's completions for the word being typed: a flag's value, a flag, a command, a verb or an
// argument. A description may follow after a tab.
func (t *partialLine) complete(ctx context.Context, std cli.Stdio) (all []string) {
	table, name := commandTable(), t.words
	if len(name) > 0 && name[0] == "help" {
		name = name[1:]
	}
	switch {
	case t.flag != nil:
		kind, _ := describeFlag(t.flag)
		all = t.values(ctx, kind, std)
	case t.flagPrefix != "" || strings.Contains(t.last, "="): // offer nothing for a setting's value, or after an option that takes none
	case strings.HasPrefix(t.last, "-"):
		command := t.command.Command
		if command.Name == "" {
			command.Runs = table.Common
		}
		command.Flags().VisitAll(func(f *flag.Flag) {
			kind, usage := describeFlag(f)
			name := "--" + f.Name
			if kind != "" {
				name += "="
			}
			all = append(all, name+"\t"+usage)
		})
	case len(name) == 0:
		for _, g := range table.Groups {
			for _, e := range g.Entries() {
				all = append(all, e.Word+"\t"+e.Text)
			}
		}
	case len(name) == 1 && len(table.Verbs(name[0])) > 0:
		all = cli.Map(table.Verbs(name[0]), func(c grammar.Command) string { return c.Verb() + "\t" + c.Summary })
	default:
		for _, next := range t.expected() {
			all = append(all, t.values(ctx, next, std)...)
		}
	}
	all = slices.DeleteFunc(all, func(s string) bool { return !strings.HasPrefix(s, t.last) })
	return cli.Map(all, func(s string) string { return strings.TrimPrefix(t.flagPrefix+s, t.keptByBash) })
}

// expected returns the words of the usage lines that may come next, such as CHANNEL. A typed TOPIC/CHANNEL counts as
// two words.
func (t *partialLine) expected() []string {
	usage := t.command.Runs.Usage
	var read []string
	for _, word := range t.command.Words {
		read = append(read, word)
		if _, channel, found := queuearg.Cut(word); found && slices.Contains(usage.Next(read), "CHANNEL") {
			read = append(read, channel)
		}
	}
	return usage.Next(read)
}

// queue returns the topic or pattern and the channel that have been typed so far, as flags or as the first argument.
func (t *partialLine) queue() (topic, channel string) {
	words := t.command.Words
	if t.command.Runs.Name != t.command.Name {
		words = words[1:] // after the verb
	}
	topic, channel, _ = queuearg.Cut(cmp.Or(t.flags["topic"], cmp.Or(words...)))
	return topic, cmp.Or(channel, t.flags["channel"])
}

// values returns the candidates for a value of the given kind, if they are known.
func (t *partialLine) values(ctx context.Context, kind string, std cli.Stdio) []string {
	switch strings.ToUpper(kind) {
	case "TOPIC", "PATTERN", "CHANNEL", "NODE":
		return t.askMesh(ctx, strings.ToUpper(kind), std)
	case "CONTEXT":
		return contexts.Names(std.Environ)
	case "SETTING":
		return t.settings("")
	case "SETTING=VALUE":
		return t.settings("=")
	}
	isLiteral := strings.Contains(kind, "|") || t.flag == nil // a choice such as text|json, or a verb
	isPlaceholder := kind != strings.ToLower(kind) || kind == "file"
	if isLiteral && !isPlaceholder {
		return strings.Split(kind, "|")
	}
	return nil
}

// askMesh fetches names for shell completion. It runs a silent command with the flags typed so far, so that it reaches
// the same mesh, with the same login, as the real command would.
func (t *partialLine) askMesh(ctx context.Context, kind string, std cli.Stdio) (all []string) {
	tool := contexts.With(func(f *cli.Flags) cli.Run {
		mesh := cluster.NewFlags().WithTimeout(time.Second).Add(f) // the user is waiting
		return mesh.With(func(ctx context.Context, c *cluster.Cluster, _ []string, _ cli.Stdio) (err error) {
			all, err = t.names(ctx, c, kind)
			return err
		})
	})
	var args []string
	cli.NewFlags("", tool).VisitAll(func(f *flag.Flag) {
		if value, given := t.flags[f.Name]; given {
			args = append(args, "--"+f.Name+"="+value)
		}
	})
	cli.Call{Tool: tool}.Run(ctx, args, cli.Stdio{Out: io.Discard, Err: io.Discard, Environ: std.Environ})
	return all
}

// names fetches node, channel or topic names from the mesh for shell completion. After "TOPIC/" it offers that topic's
// channels.
func (t *partialLine) names(ctx context.Context, c *cluster.Cluster, kind string) ([]string, error) {
	switch separator := strings.IndexAny(t.last, "/:"); {
	case kind == "NODE":
		mesh, err := c.Mesh(ctx)
		if err != nil {
			return nil, err
		}
		return mesh.Names(), nil
	case separator > 0 && t.command.Flags().Lookup("channel") != nil:
		channels, err := c.Channels(ctx, t.last[:separator])
		return cli.Map(channels, func(name string) string { return t.last[:separator+1] + name }), err
	case kind == "CHANNEL":
		topic, _ := t.queue()
		return c.Channels(ctx, topic)
	}
	return c.Topics(ctx)
}

// settings returns the names of the settings that the line's pattern may have, each followed by end.
func (t *partialLine) settings(end string) (all []string) {
	_, channel := t.queue()
	for _, s := range policy.Settings() {
		if s.ForChannels() || channel == "" {
			all = append(all, s.Name+end+"\t"+s.Help)
		}
	}
	return all
}
