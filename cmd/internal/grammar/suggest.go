package grammar

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ourVerbs maps the verbs of other programs to ours.
var ourVerbs = map[string]string{
	"ls": "list", "get": "info", "show": "info", "describe": "info", "status": "info", "add": "create", "new": "create",
	"rm": "delete", "remove": "delete", "purge": "empty", "resume": "unpause", "edit": "change", "update": "change", "select": "use",
}

const seeHelp = "\nRun nsqmesh help for the list."

// missingCommand returns the error for a line with only options. It suggests "serve" if one of them is an option of a
// node.
func (t Table) missingCommand(options []string) error {
	serve, _ := t.Find([]string{"serve"})
	for _, option := range options {
		name := optionName(option)
		if cli.LookupFlag(serve.Flags(), name) != nil && cli.LookupFlag(t.commonFlags(), name) == nil {
			return cli.WrongUsage("the command is missing (did you mean nsqmesh serve %s ...?)", option)
		}
	}
	return cli.WrongUsage("the command is missing%s", seeHelp)
}

func (t Table) unknownCommand(word string) error {
	near := cmp.Or(meantBy(t.Commands(), word), t.nearestName(typed.Name(word)))
	if near == "" {
		return cli.WrongUsage("unknown command %q%s", word, seeHelp)
	}
	return cli.WrongUsage("unknown command %q (did you mean %s?)%s", word, near, seeHelp)
}

// nearestName returns the noun or command that a mistyped word resembles, or nothing.
func (t Table) nearestName(word string) string {
	var spellings []string
	meant := map[string]string{}
	for _, c := range t.Commands() { // first, so that a noun wins over a guess that is as near
		spellings, meant[c.Noun()] = append(spellings, c.Noun()), c.Noun()
	}
	for _, c := range t.Commands() {
		for _, guess := range strings.Fields(c.Guesses) {
			spellings, meant[guess] = append(spellings, guess), cmp.Or(meant[guess], c.Name)
		}
	}
	if near, ok := cli.Nearest(word, spellings); ok {
		return meant[near]
	}
	return ""
}

// unknownVerb returns a usage error that suggests a synonym or a similar spelling among verbs. Failing that, it
// suggests another command if exactly one fits the word.
func (t Table) unknownVerb(verbs []Command, word string) error {
	near, _ := cli.Nearest(typed.Name(word), cli.Map(verbs, Command.Verb))
	near = cmp.Or(meantBy(verbs, word), near)
	if elsewhere := meantBy(t.Commands(), word); near == "" && !strings.Contains(elsewhere, " or ") {
		near = elsewhere
	}
	if near == "" {
		return cli.WrongUsage("unknown: %s (there are %s)", word, strings.Join(cli.Map(verbs, Command.Verb), ", "))
	}
	return cli.WrongUsage("unknown: %s (did you mean %s?)", word, near)
}

// meantBy suggests up to two commands for an unknown word: those that have it as their verb or a listed synonym.
// Failing that, it translates a verb of other programs to ours, and tries again.
func meantBy(commands []Command, word string) string {
	word = typed.Name(word)
	var names []string
	for _, c := range commands {
		if slices.Contains(strings.Fields(c.Verb()+" "+c.Guesses), word) {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 && ourVerbs[word] != "" {
		return meantBy(commands, ourVerbs[word])
	}
	return strings.Join(names[:min(2, len(names))], " or ")
}

// settingsAsOptions catches policy settings that are typed as flags (--replicas=3), and returns the right command.
func settingsAsOptions(m Match) error {
	ofPolicy := m.Name == "policy set" || m.Name == "policy change"
	creates := m.Name == "topic create" || m.Name == "channel create"
	if (!ofPolicy && !creates) || slices.ContainsFunc(m.Options, isHelp) {
		return nil
	}
	pattern, settings := "PATTERN", ""
	if len(m.Words) == 2 { // the verb and one name
		pattern = m.Words[1]
	}
	for _, s := range policy.Settings() {
		at := slices.IndexFunc(m.Options, func(option string) bool { return typed.Name(optionName(option)) == s.Name })
		if at < 0 {
			continue
		}
		_, value, _ := strings.Cut(m.Options[at], "=")
		settings += " " + s.Name + "=" + cmp.Or(value, "VALUE")
		if !ofPolicy && !s.ForChannels() {
			pattern, _, _ = queuearg.Cut(pattern) // the setting belongs to the topic, so leave out the channel
		}
	}
	if settings == "" {
		return nil
	}
	if strings.Contains(pattern, "*") {
		pattern = "'" + pattern + "'"
	}
	if ofPolicy {
		return cli.WrongUsage("a setting has no dashes in front: nsqmesh %s %s%s", m.Name, pattern, settings)
	}
	return cli.WrongUsage("create takes no settings; a policy holds them: nsqmesh policy change %s%s", pattern, settings)
}
