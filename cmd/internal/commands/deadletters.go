package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const deadLettersManual = `nsqmesh dead-letter lists the messages that were rejected or reached
max-attempts, counts them by their error, sends them back or drops them.

usage: nsqmesh dead-letter list [TOPIC]       with origin, worker and error
       nsqmesh dead-letter errors [TOPIC]     how many have each error
       nsqmesh dead-letter send-back TOPIC    each to the channel it came from
       nsqmesh dead-letter drop TOPIC         for good

    nsqmesh dead-letter list
        those of all topics

    nsqmesh dead-letter list orders --newest
        the latest first, instead of the oldest

    nsqmesh dead-letter errors orders
        why they have failed, the most frequent error first

    nsqmesh dead-letter errors orders --traces
        also the latest example of each trace that has such an error

    nsqmesh dead-letter send-back orders --error='connection refused'
        only those of an outage

    nsqmesh dead-letter send-back orders --all
        when the consumer is fixed

    nsqmesh dead-letter drop orders --text='"test":true' --preview
        how many this would drop

TOPIC is the topic whose channels gave the messages up, or the one that holds
the letters: nsqmesh_dead, unless a policy names another dead-letter-topic.
send-back and drop need --all, or a choice by --id, --error, --text, --from or
--until. A letter must match all of these. Errors that differ only in ids count
as one, and errors shows one of them, so give --error a part without an id.
With --preview, examples of the errors that it matches go to standard error.
--text matches with or without JSON's escapes and layout. Spaces at its ends
must be in the body, unless they indent a pasted line. Unlike in message find, a
field does not match JSON that is quoted inside a string.
ORIGINAL ID is the id that the worker saw, and so the one to find in its log.
A letter's time is when it was given up. It returns as a new message without
attempts, and the other channels of its topic do not get it again. On a topic
with replace, it runs even if its job was cancelled or rescheduled meanwhile.
With unique, it runs even if another job has its id.
send-back warns if that topic has when-full=drop-oldest; -n sends fewer letters.
`

// DeadLetters returns the command that lists, counts, sends back and drops dead letters.
func DeadLetters() cli.Command {
	return cli.ToolCommand("dead-letter", "list dead letters, send them back or drop them", deadLettersManual, func(f *cli.Flags) cli.Run {
		t := &lettersTool{flags: f, review: cli.NewReview(f)}
		t.states, t.queues = []string{api.Dead}, queuearg.New(f)
		t.addFilters(f)
		f.Add(&cli.Once{Text: &t.text}, "text", "only letters with this `text` in their body")
		f.Add(&cli.Once{Text: &t.errorText}, "error", "only letters with this `text` in their last error")
		f.Lookup("ignore-case").Usage = "match --text and --error in upper and lower case"
		f.Add(&t.ids, "id", "only the letter with this `id`, or whose original had it; repeat for more")
		f.Lookup("channel").Usage = "only letters that this `channel` of TOPIC gave up or, in a dead-letter topic, holds"
		f.Add(&t.newest, "newest", "list the latest letters first; this reads all letters for each page")
		f.Add(&t.withTraces, "traces", "with errors, also show the whole traces of each row")
		f.Add(&t.all, "all", "send back or drop all letters")
		f.Add(&t.limit, "n", fmt.Sprintf("stop after this `number` of letters; 0 means no limit (default %d for list)", lettersListed), cli.NotNegative)
		f.Add(&t.next, "next", "continue where the same list has stopped, with the `cursor` that it printed")
		return cluster.NewFlags().WithTimeout(findTimeout).Add(f).With(t.run)
	})
}

const lettersListed = 50

type lettersTool struct {
	finder
	ids        []string
	all        bool
	withTraces bool
	review     *cli.Review
	flags      *cli.Flags
}

func (t *lettersTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) (err error) {
	t.topic, t.channel, err = t.queues.Read(words[1:]).One()
	t.printsAtEnd = words[0] != "list" || !std.JSON || t.newest
	t.noBodies = words[0] != "list"
	switch {
	case err != nil:
		return err
	case t.flags.Given("error") && strings.TrimSpace(t.errorText) == "":
		return cli.WrongUsage("--error is empty")
	case t.newest && words[0] != "list": // with -n, it would seem to choose the letters
		return cli.WrongUsage("--newest is only for list; --from chooses the latest letters")
	case t.withTraces && words[0] != "errors":
		return cli.WrongUsage("--traces is only for errors")
	case words[0] == "errors":
		return t.countErrors(ctx, c, std)
	case words[0] == "list":
		if !t.flags.Given("n") {
			t.limit = lettersListed
		}
		return t.list(ctx, c, std)
	case len(t.queues.Topics) == 0:
		return cli.ErrWords
	}
	return t.sendBackOrDrop(ctx, c, words[0], std)
}

// eachLetter calls use with each dead letter that the flags select.
func (t *lettersTool) eachLetter(ctx context.Context, c *cluster.Cluster, std cli.Stdio, use func(*api.FoundMessage) error) error {
	ids := unique(cli.Map(t.ids, withoutCR))
	if slices.Contains(ids, "") { // a script has passed an unset variable, which must not select all letters
		return cli.WrongUsage("--id is empty")
	}
	var err error
	if len(ids) == 0 {
		_, err = t.each(ctx, c, std, use)
	} else {
		err = t.eachWithID(ctx, c, std, ids, use)
	}
	if t.inOtherCase > 0 { // this may also be why an id was not found
		fmt.Fprintf(std.Err, "note: --error leaves out %s whose error matches only in another case; add --ignore-case\n",
			cli.Plural(t.inOtherCase, "letter"))
	}
	if err != nil {
		return err
	}
	if t.withoutError > 0 {
		fmt.Fprintf(std.Err, "note: --error leaves out %s without a known error\n", cli.Plural(t.withoutError, "letter"))
	}
	return nil
}

// eachNewest is eachLetter in the opposite order. It reads all letters, and applies -n and --next itself.
func (t *lettersTool) eachNewest(ctx context.Context, c *cluster.Cluster, std cli.Stdio, use func(*api.FoundMessage) error) error {
	newest, err := letters.NewNewest(t.limit, t.next)
	if err != nil {
		return cli.WrongUsage("--next: %v", err)
	}
	t.limit, t.next = 0, ""
	t.from.Point = newest.From(t.from.Point)
	err = t.eachLetter(ctx, c, std, func(m *api.FoundMessage) error {
		newest.Add(m)
		return nil
	})
	if err != nil {
		t.next = "" // the cursor of the search does not continue this list
		return err
	}
	var page []*api.FoundMessage
	page, t.next = newest.Page()
	for _, m := range page {
		if err := use(m); err != nil {
			return err
		}
	}
	return nil
}

func (t *lettersTool) list(ctx context.Context, c *cluster.Cluster, std cli.Stdio) error {
	table := &cli.Table{Head: []string{"ID", "IN", "FROM", " ATTEMPTS", "REASON", "GIVEN UP", "BODY", "ORIGINAL ID", "WORKER", "ERROR"}}
	each := t.eachLetter
	if t.newest {
		each = t.eachNewest
	}
	err := each(ctx, c, std, func(m *api.FoundMessage) error {
		if std.JSON {
			return std.Show(m, nil)
		}
		from, attempts, l := "unknown", "", cmp.Or(m.Letter, &api.Letter{})
		if m.Letter != nil {
			from, attempts = strings.TrimSuffix(l.Topic+"/"+l.Channel, "/"), cli.Grouped(int64(l.Attempts))
		}
		table.Add(m.ID, m.Topic, from, attempts, l.Reason, m.Timestamp.Local().Format(time.DateTime), excerpt(m.Bytes()),
			l.OriginalID, admin.OneLine(l.Worker), admin.OneLine(l.Error))
		return nil
	})
	if err == nil && !std.JSON {
		err = table.Show(std, nil, "no dead letters")
	}
	t.printNextCursor(std)
	return cmp.Or(err, t.unsearched())
}

func excerpt(body []byte) string {
	const most = 60
	if !admin.IsText(body) {
		return "(" + cli.ByteSize(int64(len(body))) + " of binary data)"
	}
	if text := []rune(string(body[:min(len(body), utf8.UTFMax*most+1)])); len(text) > most {
		return admin.OneLine(string(text[:most])) + "..."
	}
	return admin.OneLine(string(body))
}

// lettersResult is the output of send-back and drop.
type lettersResult struct {
	Done    string           `json:"done"` // sent back or dropped
	Preview bool             `json:"preview"`
	Letters int64            `json:"letters"`
	Stay    map[string]int64 `json:"stay"` // chosen letters that cannot be taken, by reason
	Missing []api.Unsearched `json:"missing"`
	Plan    api.Plan         `json:"plan"`
}

// checkChoice returns an error unless the command line clearly says which letters to take. A search
// ignores an empty name or filter, so an unset variable would choose more.
func (t *lettersTool) checkChoice(verb string) error {
	switch {
	case t.topic == "":
		return cli.WrongUsage("the topic is empty; '*' means all")
	case t.channel == "" && len(t.queues.Channels) > 0:
		return cli.WrongUsage("the channel is empty")
	}
	for _, filter := range []string{"text", "from", "until"} {
		if t.flags.Given(filter) && strings.TrimSpace(t.flags.Lookup(filter).Value.String()) == "" {
			return cli.WrongUsage("--%s is empty", filter)
		}
	}
	hasFilter := t.text != "" || t.errorText != "" || t.from.Given || t.until.Given
	if chosen := len(t.ids) > 0 || hasFilter; chosen == t.all { // both or neither
		return cli.WrongUsage("%s needs either --all, or a choice by --id, --error, --text, --from or --until", verb)
	}
	return nil
}

func (t *lettersTool) sendBackOrDrop(ctx context.Context, c *cluster.Cluster, verb string, std cli.Stdio) error {
	if err := t.checkChoice(verb); err != nil {
		return err
	}
	choice := letters.NewChoice(verb == "send-back")
	var examples letters.Examples
	err := t.eachLetter(ctx, c, std, func(m *api.FoundMessage) error {
		if t.review.Preview && t.errorText != "" { // its text may also match an id
			examples.Add(m)
		}
		return choice.Add(m)
	})
	if several, ok := errors.AsType[*letters.SeveralChannelsError](err); ok {
		return cli.WrongUsage("%v: name that topic, and --channel=%s", several, strings.Join(several.Channels, " or --channel="))
	} else if err != nil {
		return err
	}
	planSendBack(ctx, c, choice)
	result := lettersResult{
		Done: choice.Done(), Preview: t.review.Preview, Letters: choice.Count(), Stay: choice.Skipped,
		Missing: append([]api.Unsearched{}, t.missing...), Plan: choice.Plan,
	}
	cli.PrintLines(std.Err, "warning: ", choice.Plan.Doubts)
	var failed error
	if !t.review.Preview {
		approved, err := t.approve(ctx, verb, choice.Plan, std)
		if !approved {
			return err
		}
		result.Letters, failed = t.apply(ctx, c, choice, std)
		if failed == nil && result.Letters < choice.Count() {
			rest := cli.Plural(choice.Count()-result.Letters, "letter")
			failed = cmp.Or(mayBeOnAbsentNode(ctx, c, rest), fmt.Errorf("%s had left their place meanwhile: list them again", rest))
		}
	}
	shown := std.Show(result, func(std cli.Stdio) {
		if t.review.Preview {
			fmt.Fprintln(std.Out, cli.Plural(result.Letters, "dead letter"), "would be", result.Done)
			cli.PrintLines(std.Out, "warning: ", choice.Plan.Ends)
		} else {
			fmt.Fprintln(std.Out, result.Done, cli.Plural(result.Letters, "dead letter"))
		}
	})
	cli.PrintLines(std.Err, "example: ", cli.Map(examples.List(), admin.OneLine))
	for _, warning := range examples.Warnings() {
		fmt.Fprintf(std.Err, "note: %s; see nsqmesh dead-letter errors --traces\n", warning)
	}
	for _, obstacle := range choice.Obstacles() {
		failed = errors.Join(failed, errors.New(obstacle))
	}
	return errors.Join(shown, failed, t.unsearched())
}

// planSendBack adds to the plan what the policies of their topics do to returning letters. A policy that cannot be read
// must not hold up a send-back.
func planSendBack(ctx context.Context, c *cluster.Cluster, choice *letters.Choice) {
	for _, topic := range slices.Sorted(maps.Keys(choice.Origins)) {
		rules := readableRules(ctx, c, topic)
		if !rules.For(topic).JobField().IsZero() {
			choice.Plan.Ends = []string{api.SendBackRevives}
		}
		choice.Plan.Doubts = append(choice.Plan.Doubts, admin.OverflowWarnings(rules, topic)...)
	}
}

// approve asks for the user's consent. A script is warned too before it revives jobs, as in a replay.
func (t *lettersTool) approve(ctx context.Context, verb string, plan api.Plan, std cli.Stdio) (bool, error) {
	if verb == "send-back" {
		plan.Doubts = nil // a possible overflow is no reason to stop a script that runs at a terminal
		return t.review.Decide(ctx, std, "Send them back?", plan)
	}
	return t.review.Approve(ctx, std, "Drop them?", func() (api.Plan, error) { return plan, nil })
}

// apply takes the chosen letters and returns how many. A terminal shows its progress.
func (t *lettersTool) apply(ctx context.Context, c *cluster.Cluster, choice *letters.Choice, std cli.Stdio) (int64, error) {
	var taken atomic.Int64
	end := cli.NewConsole(std).Follow(func() string {
		return fmt.Sprintf("%s %s of %s", choice.Done(), cli.Grouped(taken.Load()), cli.Plural(choice.Count(), "letter"))
	})
	defer end()
	addresses := map[string]string{}
	for _, m := range c.Members(ctx) {
		addresses[m.Name] = cluster.HTTPOf(&m)
	}
	return choice.Apply(ctx, func(q letters.Queue, act admin.Action) (admin.Result, error) {
		act.Nodes = []string{q.NodeAmong(addresses)}
		r, err := perform(ctx, c, act)
		taken.Add(r.Messages())
		return r, err
	}, t.searchAgain(ctx, c))
}

// searchAgain returns the search for letters that have been chosen. It leaves out the filters that depend on the time
// or on other letters.
func (t *lettersTool) searchAgain(ctx context.Context, c *cluster.Cluster) letters.Search {
	return func(use func(*api.FoundMessage) error) error {
		again := finder{topic: t.topic, channel: t.channel, text: t.text, ignoreCase: t.ignoreCase, states: t.states, noBodies: true}
		_, err := again.each(ctx, c, cli.Stdio{Err: io.Discard}, use)
		return cmp.Or(err, again.unsearched())
	}
}
