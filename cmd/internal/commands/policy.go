package commands

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const policyManual = `nsqmesh policy shows and changes the limits of topics and channels, by name or
pattern. A change applies to the whole mesh and survives restarts.

usage: nsqmesh policy list [TOPIC]    all policies, or those of a topic
       nsqmesh policy info TOPIC      those of a topic, or of TOPIC/CHANNEL
       nsqmesh policy change PATTERN SETTING=VALUE...
       nsqmesh policy unset PATTERN SETTING...
       nsqmesh policy set PATTERN SETTING=VALUE...
       nsqmesh policy delete PATTERN

    nsqmesh policy change 'orders*' retry-delay=15m..2h max-attempts=5 \
        dead-letter-topic=failed
        add or change these settings, and leave the others

    nsqmesh policy unset 'orders*' retain --preview
        show what would happen without this setting, and change nothing

    nsqmesh policy set 'orders*' max-depth=100000
        replace the policy; the settings that keep messages safe, in order or
        free of duplicates stay unless they are named

    nsqmesh policy change 'orders*:mail' max-rate=50/s filter=/type=paid
        only for the channel mail of these topics

    nsqmesh policy change nightly schedule='CRON_TZ=Europe/Berlin 30 2 * * *'
        publish a message each night; the answer shows the next three times

    nsqmesh policy change reports unique=/job schedule='
        0 6 * * MON-FRI {"job": "sales"}
        off @every 1h {"job": "sync"}'
        two periodic jobs with bodies, of which one is switched off; a tick
        is left out while the last one of its job waits or runs

    nsqmesh policy info orders.eu
        most general first; for each setting, the most specific policy wins

The topics *-nsqmesh-results and *.nsqmesh-unique keep the results and unique
calls of tasks. They have ids by default, and replicas=3 from three nodes on.

A change that removes stored messages or makes topics less safe says how many
messages it concerns. It also warns if it ends order or de-duplication, and set
names the settings that it removes. At a terminal it asks first.

A change that makes topics safer returns when their stored messages have moved.
It fails if a disk has no room for the copy; the nodes keep trying even so.

Values may be typed as 7d, 1h 30m, 50 GB, 1.5GiB, 100k or off, in any case. The
answer shows how they were understood.
`

// commonSettings are those that most users need, in the order of the help.
var commonSettings = []string{
	"durability", "replicas", "retry-delay", "max-attempts", "dead-letter-topic", "message-ttl", "max-depth", "retain",
	"key", "dedupe", "replace", "unique", "schedule",
}

// settingsHelp lists the common settings, and then the others by group.
func settingsHelp() string {
	common := make([]string, len(commonSettings))
	var groups []string
	others := map[string]string{}
	for _, s := range policy.Settings() {
		if i := slices.Index(commonSettings, s.Name); i >= 0 {
			common[i] = settingHelp(s)
		} else if s.Name != policy.Restoring { // only a restore sets it
			if others[s.Group] == "" {
				groups = append(groups, s.Group)
			}
			others[s.Group] += settingHelp(s)
		}
	}
	var help strings.Builder
	help.WriteString("\nCommon settings (a channel may have those with a * too):\n" + strings.Join(common, ""))
	for _, group := range groups {
		fmt.Fprintf(&help, "\n%s:\n%s", group, others[group])
	}
	return help.String()
}

func settingHelp(s policy.Setting) string {
	mark := ""
	if s.ForChannels() {
		mark = " *"
	}
	var help strings.Builder
	fmt.Fprintf(&help, "  %s=<%s>%s\n", s.Name, s.Form, mark)
	cli.PrintWrapped(&help, "        ", s.Help)
	return help.String()
}

// Policy returns the command that shows and changes policies.
func Policy() cli.Command {
	return cli.ToolCommand("policy", "show and change the limits of topics", policyManual+settingsHelp(), func(f *cli.Flags) cli.Run {
		t := &policyTool{queues: queuearg.New(f), consent: cli.NewConsent(f)}
		f.Add(&t.preview, "preview", "change nothing, only show what would happen")
		return cluster.NewFlags().WithTimeout(historyTimeout).Add(f).With(t.run)
	})
}

type policyTool struct {
	queues  *queuearg.Names
	consent *cli.Consent
	preview bool
}

// run splits the arguments VERB PATTERN [CHANNEL] [SETTING...], and shows or changes policies. The word after the
// pattern is a channel if the verb does not need it as a setting and it does not look like one.
func (t *policyTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	verb, settings := words[0], t.queues.ReadTopic(words[1:])
	takesSettings := verb == "set" || verb == "change" || verb == "unset"
	hasSpareWord := len(settings) > 1 || (len(settings) == 1 && !takesSettings)
	if hasSpareWord && !resemblesSetting(settings[0]) && !(verb == "unset" && t.isStored(ctx, c, settings[0])) {
		settings = t.queues.ReadChannel(settings)
	}
	pattern, channel, err := t.queues.One()
	if len(t.queues.Channels) > 0 {
		pattern += ":" + channel
	}
	hasSettings := len(settings) > 0
	lacksPattern := len(t.queues.Topics) == 0 && verb != "list"
	switch err := cmp.Or(err, t.queues.OfOneTopic()); {
	case err != nil:
		return err
	case takesSettings != hasSettings, lacksPattern:
		return cli.ErrWords
	case verb == "list" || verb == "info":
		return listPolicies(ctx, c, pattern, std)
	}
	return t.change(ctx, c, verb, pattern, settings, std)
}

// isStored reports whether the pattern's policy has a setting of that name, which may be one of a later release.
func (t *policyTool) isStored(ctx context.Context, c *cluster.Cluster, name string) bool {
	pattern, channel, _ := t.queues.One()
	topic, _ := policy.SplitPattern(pattern)
	if channel != "" {
		pattern += ":" + channel
	}
	_, stored := readableRules(ctx, c, topic).Of(pattern)[typed.Name(name)] // the change reports what is wrong
	return stored
}

// splitsList reports whether only a space stands between a setting's list and the next argument.
func splitsList(name, value, next string) bool {
	continues := value == "" || strings.TrimRight(value, ",:=") != value || strings.TrimLeft(next, ",:") != next
	return policy.TakesList(typed.Name(name)) && !continues
}

// resemblesSetting reports whether a word looks like a setting, even a mistyped one, and so is no channel name.
func resemblesSetting(word string) bool {
	return strings.Contains(word, "=") || slices.ContainsFunc(policy.Settings(), func(s policy.Setting) bool {
		_, near := cli.Nearest(typed.Name(word), []string{s.Name})
		return near
	})
}

// change previews a policy change, asks for confirmation if there are warnings, and applies it. If the new policy
// demands durability or replicas, change waits until the stored messages have them.
func (t *policyTool) change(ctx context.Context, c *cluster.Cluster, verb, pattern string, settings []string, std cli.Stdio) error {
	act, doubts, err := policyAction(verb, pattern, settings)
	if err != nil {
		return err
	}
	var report api.PolicyChange
	err = explainStock(c.Do(ctx, "/actions/preview", act, &admin.Result{Policy: &report}))
	storesNothing := err == nil && len(report.Before)+len(report.After) == 0
	if code, _ := cluster.Refused(err); code == "INVALID_PATTERN" || cluster.IsNotFound(err) || storesNothing {
		inFile := len(readableRules(ctx, c, "").InFile(pattern)) > 0
		asksForHomes := storesNothing && strings.EqualFold(act.Policy[policy.HomeSetting], policy.AutoHome)
		switch {
		case asksForHomes && (inFile || len(report.Ends) > 0 || mayMatchATopic(ctx, c, pattern)):
			return t.giveUpHomes(ctx, c, act, report, std)
		case inFile:
			return cli.NotFound("the policy for %s is in a config file, so edit it there", pattern)
		}
		return cli.NotFound("there is no policy for %s", pattern)
	}
	if err != nil {
		return err
	}
	report.Doubts = slices.Concat(doubts, report.Doubts)
	noteUnmatched(ctx, c, api.Comparison{Policies: []api.PolicyChange{report}}, std)
	if t.preview {
		return std.Show(report, func(std cli.Stdio) { printChange(std, "would change", report, report.Warnings()) })
	}
	if err := t.consent.Ask(ctx, std, "Change the policy for "+pattern+"?", report.Warnings()); err != nil {
		return err
	}
	var answer any
	if report.After[policy.HomeSetting] != "" { // only the real change says which node becomes the home
		answer = &report
	}
	if err := c.DoHere(ctx, act, answer); err != nil {
		return err
	}
	done := map[string]string{"set": "set", "change": "changed", "unset": "changed", "delete": "deleted"}[verb]
	err = std.Show(report, func(std cli.Stdio) { printChange(std, done, report, nil) })
	// A command that sets durability or replicas waits even if it is a repeat that changes nothing.
	mustWait := mayRaise(report) || safetyOf(act.Policy) != 0
	if err != nil || !mustWait {
		return err
	}
	return awaitSafety(ctx, c, std, pattern)
}

// noteUnmatched points out new patterns that may be mistyped. That is no error, since a policy often comes before its
// topics.
func noteUnmatched(ctx context.Context, c *cluster.Cluster, planned api.Comparison, std cli.Stdio) {
	topics, err := c.Topics(ctx)
	if err != nil {
		return
	}
	for _, q := range planned.Create {
		topics = append(topics, q.Topic)
	}
	for _, p := range planned.Policies {
		pattern, _ := policy.SplitPattern(p.Pattern)
		matches := func(topic string) bool { return policy.Matches(pattern, topic) }
		createsTopic := p.After[policy.ScheduleSetting] != ""
		if len(p.Before) > 0 || pattern == "*" || createsTopic || slices.ContainsFunc(topics, matches) {
			continue
		}
		note := pattern + " matches no topic yet"
		if near, ok := cli.Nearest(strings.Trim(pattern, "*"), topics); ok {
			note += " (did you mean " + near + "?)"
		}
		fmt.Fprintln(std.Err, "note:", note)
	}
}

// policyAction turns a verb and its SETTING=VALUE arguments into an action of the admin API. doubts point out the
// arguments that may have been meant as further items of a list.
func policyAction(verb, pattern string, settings []string) (act admin.Action, doubts []string, err error) {
	act = admin.Action{Kind: admin.Kind(verb + "-policy"), Pattern: pattern, Policy: policy.Policy{}}
	lastName := ""
	for _, word := range settings {
		name, value, hasValue := strings.Cut(word, "=")
		switch {
		case verb == "unset" && hasValue:
			return act, nil, cli.WrongUsage("name the setting without a value: %s", name)
		case verb == "unset":
			act.Kind, act.Unset = admin.ChangePolicy, append(act.Unset, name)
		case !hasValue && lastName != "": // the shell has split a value such as 50 GB
			if before := act.Policy[lastName]; splitsList(lastName, before, word) {
				doubts = append(doubts, fmt.Sprintf("%s is taken as a part of %s=%s, because only commas separate the items of a list", word, lastName, before))
			}
			act.Policy[lastName] += " " + word
		case !hasValue:
			return act, nil, cli.WrongUsage("%s is not of the form SETTING=VALUE", word)
		default:
			if earlier, repeated := act.Policy[name]; repeated && value != earlier && policy.TakesList(typed.Name(name)) {
				doubts = append(doubts, fmt.Sprintf("%s replaces %s=%s: to keep both, give one list with commas", word, name, earlier))
			}
			act.Policy[name], lastName = value, name
		}
	}
	return act, doubts, nil
}

func printChange(std cli.Stdio, done string, r api.PolicyChange, warnings []string) {
	fmt.Fprintf(std.Out, "%s the policy for %s", done, r.Pattern)
	if name, all := strings.CutSuffix(r.Pattern, ".*"); all && len(r.Before) == 0 { // users may expect "orders.*" to match "orders"
		fmt.Fprintf(std.Out, ", which does not match %s", name)
	}
	fmt.Fprintf(std.Out, "\n  before: %s\n  after:  %s\n", cmp.Or(policy.Policy(r.Before).String(), "none"), cmp.Or(policy.Policy(r.After).String(), "none"))
	cli.PrintLines(std.Out, "  warning: ", warnings)
	cli.PrintLines(std.Out, "  note: ", r.Notes)
}

func listPolicies(ctx context.Context, c *cluster.Cluster, topic string, std cli.Stdio) error {
	name, channel := policy.SplitPattern(topic)
	var answer api.Policies
	if err := c.Get(ctx, "/policy", admin.Params("topic", name, "channel", channel), &answer); err != nil {
		return err
	}
	table := &cli.Table{Head: []string{"PATTERN", "SOURCE", "SETTINGS"}}
	if topic != "" && len(answer.Defaults) > 0 {
		addDefaults(table, name, answer)
	}
	for _, r := range answer.Rules {
		table.Add(r.Pattern, r.Source, policy.Policy(r.Policy).String())
	}
	inherited := inheritedSettings(ctx, c, topic)
	for _, s := range inherited {
		table.Add(s.Topic, inheritedSource, fmt.Sprintf("%s=%s (it gets the dead letters of %s)", s.Setting, s.Value, s.From))
	}
	return table.Show(std, map[string]any{"rules": answer.Rules, "inherited": inherited}, "no policies")
}

// addDefaults adds a row for the defaults that all topics have, and one for those of a reserved name.
func addDefaults(table *cli.Table, topic string, answer api.Policies) {
	var rules []policy.Rule
	for _, r := range answer.Rules {
		rules = append(rules, policy.Rule{Pattern: r.Pattern, Policy: r.Policy, Source: r.Source})
	}
	limits := policy.NewRules(rules).For(topic).AtHome(policy.ParseHome(answer.Homes[topic].At))
	byPattern := map[string]policy.Policy{}
	for _, e := range policy.DefaultsAt(topic, limits) {
		if byPattern[e.Pattern] == nil {
			byPattern[e.Pattern] = policy.Policy{}
		}
		byPattern[e.Pattern][e.Setting] = e.Value
	}
	for _, pattern := range slices.Sorted(maps.Keys(byPattern)) {
		table.Add(pattern, policy.Default, byPattern[pattern].String())
	}
}

// inheritedSource stands for the source of a setting that a dead-letter topic has from the topics that send to it.
const inheritedSource = "inherited"

// inheritedSettings returns the settings that a dead-letter topic inherits from the topics that feed it. An empty topic
// means all dead-letter topics. A user who may not read all policies gets none.
func inheritedSettings(ctx context.Context, c *cluster.Cluster, topic string) []policy.Inherited {
	return slices.DeleteFunc(readableRules(ctx, c, "").Inherited(), func(s policy.Inherited) bool { return topic != "" && s.Topic != topic })
}

// readRules returns the policies of a topic or, for "", all.
func readRules(ctx context.Context, c *cluster.Cluster, topic string) (policy.Rules, error) {
	var answer struct{ Rules policy.Rules }
	err := c.Get(ctx, "/policy", admin.Params("topic", topic), &answer)
	return policy.NewRules(answer.Rules), err
}

// readableRules is like readRules, but returns no policies if they cannot be read.
func readableRules(ctx context.Context, c *cluster.Cluster, topic string) policy.Rules {
	rules, _ := readRules(ctx, c, topic)
	return rules
}
