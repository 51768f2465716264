package commands

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/queuearg"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const findManual = `nsqmesh message find searches the messages of a topic on all nodes: those that
wait, are deferred, in flight, dead or retained. It takes none. It names the
worker that has a job, and tells how the job's recent attempts have ended.

usage: nsqmesh message find [options] TOPIC [TEXT]

    nsqmesh message find orders '"order":4711'
        messages with this text in their body, the oldest first

    nsqmesh message find '*' --id=18cb93d71ce69000
        where this message is, in any topic, or what has become of it

    nsqmesh message find reminders --id=cart-17
        the job with this id under replace or unique, and when it is due

    nsqmesh message find orders --from=09:00 --until=09:05 --state=retained
        those of these five minutes that have left all channels

    nsqmesh message find images --id=18cb93d71ce69000 --raw > a.png
        a copy of its body

TOPIC may be a pattern. TEXT matches with or without JSON's escapes and layout,
and also finds the message with that id. The exit status is 1 if nothing
matches, even if attempts are shown, or if a node could not be searched.

Nodes remember failures and retries until they restart or need the room, and
first successes only on topics with retain. A note says how far back they know.
` + cli.PointHelp

const peekManual = `nsqmesh message list shows the oldest messages that are not finished: those that
wait, are deferred or in flight, on all nodes. It takes none.

usage: nsqmesh message list [options] TOPIC [CHANNEL]

    nsqmesh message list orders
        ten messages of the topic, each with the channels that have it

    nsqmesh message list orders/billing --state=in_flight
        which worker of billing has which job, and for how long

    nsqmesh message list orders/billing -n 0 -o json | jq -r '.items[].body'
        the bodies of all

nsqmesh message find searches by text, id and time, also among retained
messages.
`

// Find returns the command that searches messages.
func Find() cli.Command {
	return cli.ToolCommand("message find", "find messages by text, id or time, wherever they are", findManual, func(f *cli.Flags) cli.Run {
		t := newFindTool(f, 20)
		t.nested = true
		t.addFilters(f)
		f.Hint("text", textHint)
		f.Add(&t.states, "state", "only messages in this state: `waiting|deferred|in_flight|dead|retained`; repeat for more")
		f.Lookup("channel").Usage = "only messages that this `channel` has"
		f.Add(&t.id, "id", "only the message or job with this `id`, and its dead letters")
		return cluster.NewFlags().WithTimeout(findTimeout).Add(f).With(t.find)
	})
}

// Peek returns the command that shows unfinished messages.
func Peek() cli.Command {
	return cli.ToolCommand("message list", "show waiting messages without taking them", peekManual, func(f *cli.Flags) cli.Run {
		t := newFindTool(f, 10)
		f.Hint("text", textHint)
		f.Add(&t.states, "state", "only messages in this state: `waiting|deferred|in_flight`; repeat for more")
		return cluster.NewFlags().WithTimeout(findTimeout).Add(f).With(t.peek)
	})
}

// textHint is for users who know --text from the commands for dead letters.
const textHint = "did you mean nsqmesh message find TOPIC TEXT, or nsqmesh dead-letter list --text=TEXT?"

const (
	findTimeout  = 30 * time.Second // for one page, during which a node may die
	findPageSize = 1000             // the maximum
)

// finder reads the result of a search, page by page.
type finder struct {
	queues                   *queuearg.Names
	topic, channel, id, text string
	errorText                string // a part of a dead letter's error; nodes do not know this filter
	withoutError             int64  // the letters that errorText has left out because their error is unknown
	inOtherCase              int64  // those that it would have matched with ignoreCase
	printsAtEnd              bool   // nothing is printed between pages, so the progress line can stay
	newest                   bool   // a letters.Newest sorts the results and drops repeats, so none is remembered here
	ignoreCase               bool
	nested                   bool     // a field also matches JSON inside a string of a dead letter
	withAttempts             bool     // the nodes also report the workers and recent attempts
	withWorkers              bool     // they report only the workers of messages in flight
	noBodies                 bool     // they may leave out the bodies
	anyOf                    []string // ids of messages, of which a match must have one
	states                   []string
	from, until              cli.Point
	limit                    int       // the limit of messages; 0 is none
	next                     string    // continues the search; empty at its start and at its end
	withheld                 bool      // the note about withheld dead letters has been printed
	answered                 time.Time // when the last page came
	missing                  []api.Unsearched
	records                  *api.AttemptRecords // of all pages so far; nil if none had any
	last                     atomic.Pointer[api.Found]
}

func (s *finder) addFilters(f *cli.Flags) {
	f.Add(&s.ignoreCase, "ignore-case", "match the text in upper and lower case")
	f.Add(&s.from, "from", "only messages that were published at this `point` or later")
	f.Add(&s.until, "until", "only messages that were published before this `point`")
}

func (s *finder) query(most int) url.Values {
	q := admin.Params("topic", s.topic, "channel", s.channel, "id", s.id, "text", s.text, "from", s.from.String(),
		"until", s.until.String(), "next", s.next, "max", strconv.Itoa(most), "ignore_case", strconv.FormatBool(s.ignoreCase))
	q["state"] = s.states
	if len(s.anyOf) > 0 {
		q.Set("any_id", strings.Join(s.anyOf, ","))
	}
	if s.noBodies {
		q.Set("no_bodies", "true")
	}
	if s.nested {
		q.Set("nested", "true")
	}
	if s.withAttempts {
		q.Set("attempts", "true")
	} else if s.withWorkers {
		q.Set("workers", "true")
	}
	return q
}

// each calls use with each message, until it reaches the limit or the end of the search. It returns how many it found.
func (s *finder) each(ctx context.Context, c *cluster.Cluster, std cli.Stdio, use func(*api.FoundMessage) error) (n int, err error) {
	if s.topic != "" && !names.ValidTopic(s.topic) && !policy.ValidPattern(s.topic) {
		return 0, cli.WrongUsage("no topic can have the name %q", s.topic)
	}
	s.from.Understood("from", std)
	s.until.Understood("until", std)
	con, listed := cli.NewConsole(std), new(seenMessages)
	if s.printsAtEnd {
		defer con.Follow(s.progress)()
	}
	for {
		wanted := findPageSize
		if s.limit > 0 {
			wanted = min(wanted, s.limit-n)
		}
		page, err := s.pageWith(ctx, c, con, wanted)
		if err != nil {
			return n, err
		}
		if page.Withheld && !s.withheld {
			s.withheld = true
			con.Say("note: %s", admin.LettersWithheld)
		}
		for _, m := range page.Messages {
			isNew := s.newest || listed.add(&message{Topic: m.Topic, ID: m.ID, Timestamp: m.Timestamp})
			if !isNew { // a message that was requeued during the search is found twice
				continue
			}
			if !s.matchesError(&m) {
				if errorOf(&m) == "" {
					s.withoutError++
				} else if letters.HasError(&m, s.errorText, true) {
					s.inOtherCase++
				}
				continue
			}
			n++
			if err := use(&m); err != nil {
				return n, err
			}
		}
		if s.next == "" || (s.limit > 0 && n >= s.limit) {
			return n, nil
		}
	}
}

func errorOf(m *api.FoundMessage) string { return cmp.Or(m.Letter, &api.Letter{}).Error }

// matchesError reports whether a message passes --error. Without that flag, all do.
func (s *finder) matchesError(m *api.FoundMessage) bool {
	return letters.HasError(m, s.errorText, s.ignoreCase)
}

// pageWith gets the next page, which has at most the wanted number of matches. With --error it asks for a full page,
// because few letters may match. If too many do, it asks again for a shorter one, so that the cursor skips none.
func (s *finder) pageWith(ctx context.Context, c *cluster.Cluster, con *cli.Console, wanted int) (*api.Found, error) {
	if s.errorText == "" {
		return s.page(ctx, c, con, wanted)
	}
	for cursor, size := s.next, findPageSize; ; s.next = cursor {
		page, err := s.page(ctx, c, con, size)
		if err != nil {
			return nil, err
		}
		var matches []int
		for i := range page.Messages {
			if s.matchesError(&page.Messages[i]) {
				matches = append(matches, i)
			}
		}
		if len(matches) <= wanted {
			return page, nil
		}
		size = min(matches[wanted], size-1)
	}
}

// progress says how far the search has come.
func (s *finder) progress() string {
	if last := s.last.Load(); last != nil {
		return admin.DescribeProgress(last)
	}
	return "Searching."
}

// page gets the next page, and shows meanwhile how far the search has come.
func (s *finder) page(ctx context.Context, c *cluster.Cluster, con *cli.Console, most int) (*api.Found, error) {
	if !s.printsAtEnd {
		defer con.Follow(s.progress)()
	}
	q, page := s.query(most), &api.Found{}
	err := explainStock(c.Get(ctx, "/messages/find", q, page))
	if code, _ := cluster.Refused(err); cluster.IsNotFound(err) {
		return nil, cli.NotFound("%w", err)
	} else if strings.HasPrefix(code, "INVALID_") {
		return nil, cli.WrongUsage("%v", err)
	} else if err != nil {
		return nil, err
	}
	s.missing = withNodes(s.missing, page.Missing)
	if r := page.Records; r != nil {
		if s.records != nil { // the latest page knows best how far back the nodes remember
			r.Missing = withNodes(s.records.Missing, r.Missing)
		}
		s.records = r
	}
	if page.Limited && s.last.Load() == nil {
		con.Say("note: only the topics that you may consume are searched")
	}
	s.next, s.answered = page.Next, time.Now()
	s.last.Store(page)
	return page, nil
}

// withNodes appends those of more whose nodes list does not have yet.
func withNodes(list, more []api.Unsearched) []api.Unsearched {
	for _, m := range more {
		if !slices.ContainsFunc(list, func(known api.Unsearched) bool { return known.Node == m.Node }) {
			list = append(list, m)
		}
	}
	return list
}

// unsearched returns an error that names the nodes whose messages the result may lack, or nil if there are none.
func (s *finder) unsearched() error {
	if len(s.missing) == 0 {
		return nil
	}
	all := cli.Map(s.missing, func(m api.Unsearched) string { return m.Node + " " + m.Reason })
	return cli.Incomplete("the search is incomplete: %s", strings.Join(all, "; "))
}

// findTool prints the result of a search.
type findTool struct {
	finder
	raw, hex bool

	// foundTried is set once a message was printed that a worker may have had.
	foundTried bool
}

func newFindTool(f *cli.Flags, n int) *findTool {
	t := &findTool{}
	t.limit, t.queues = n, queuearg.New(f)
	f.Add(&t.limit, "n", "stop after this `number` of messages; 0 means no limit", cli.NotNegative)
	f.Add(&t.next, "next", "continue where the same command has stopped, with the `cursor` that it printed")
	f.Add(&t.raw, "raw", "print only the bodies as they were published, each with a newline unless --id is given; a terminal gets escapes")
	f.Add(&t.hex, "hex", "show bodies as hex dumps")
	return t
}

func (t *findTool) find(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) (err error) {
	text := t.queues.ReadTopic(words)
	if t.topic, t.channel, err = t.queues.One(); err != nil {
		return err
	}
	if len(t.queues.Topics) == 0 || len(text) > 1 {
		return cli.WrongUsage("name a topic, or '*' for all, and then the text in quotes")
	}
	t.text = cmp.Or(text...)
	t.withAttempts = !t.raw
	n, err := t.print(ctx, c, std)
	t.printRecords(n, std)
	if err == nil && n == 0 {
		return cli.NotFound("no message matches. %s", admin.DescribeProgress(t.last.Load()))
	}
	return err
}

// printRecords follows the n messages that were found. It shows the attempts of one that was sought by
// its id and is gone, and says how complete all attempts are.
func (t *findTool) printRecords(n int, std cli.Stdio) {
	if t.records == nil {
		return
	}
	gone := t.last.Load().Attempts
	if len(gone) > 0 {
		std.ShowBesideItems("attempts", gone)
	}
	if n+len(gone) > 0 { // a command that fails without a result prints no object
		std.ShowBesideItems("records", t.records)
	}
	onlyUntried := n > 0 && !t.foundTried && len(t.records.Missing) == 0
	if !std.JSON && !onlyUntried {
		cli.PrintLines(std.Out, "", t.describeHistory(nil))
		fmt.Fprintln(std.Err, "note:", admin.DescribeRecords(t.records, localTime))
	}
}

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }

func (t *findTool) peek(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) (err error) {
	if t.topic, t.channel, err = t.queues.Read(words).OneValid(); err != nil || t.topic == "" {
		return cmp.Or(err, cli.WrongUsage("which topic? nsqmesh message list TOPIC [CHANNEL]"))
	}
	if len(t.states) == 0 {
		t.states = []string{api.Waiting, api.Deferred, api.InFlight}
	}
	t.withWorkers = !t.raw
	n, err := t.print(ctx, c, std)
	if err == nil && n == 0 {
		cli.NewConsole(std).Say("no messages")
	}
	return err
}

// print prints the messages that match, and returns how many.
func (t *findTool) print(ctx context.Context, c *cluster.Cluster, std cli.Stdio) (int, error) {
	n, err := t.each(ctx, c, std, func(m *api.FoundMessage) error {
		return std.Show(m, func(std cli.Stdio) { t.printOne(m, std) })
	})
	t.printNextCursor(std)
	return n, cmp.Or(err, t.unsearched())
}

func (s *finder) printNextCursor(std cli.Stdio) {
	last := s.last.Load()
	if last == nil || s.next == "" {
		return
	}
	progress := admin.DescribeProgress(last)
	if s.newest {
		progress = "There are older letters."
	}
	cli.NewConsole(std).Say("%s For all add -n 0; for the next ones add --next=%s", progress, s.next)
}

func (t *findTool) printOne(m *api.FoundMessage, std cli.Stdio) {
	body := m.Bytes()
	switch {
	case t.raw && cli.IsTerminal(std.Out):
		fmt.Fprintln(std.Out, admin.FormatBody(body, admin.AsText))
		return
	case t.raw && t.id != "": // one message is written exactly as it is, without a newline
		_, _ = std.Out.Write(body) // Show returns the error
		return
	case t.raw:
		_, _ = std.Out.Write(append(body, '\n'))
		return
	}
	p := cli.NewPaint(std.Out, std.Environ)
	fmt.Fprintf(std.Out, "%s  %s  %s  %s", p.Title(m.ID), m.Topic, m.Timestamp.Local().Format(time.DateTime+".000"), cli.ByteSize(int64(len(body))))
	if m.JobID != "" {
		fmt.Fprint(std.Out, "  job ", admin.OneLine(m.JobID))
	}
	fmt.Fprintln(std.Out)
	cli.PrintLines(std.Out, "", cli.Map(m.Places, t.describePlace))
	if t.withAttempts {
		lines := t.describeHistory(m)
		cli.PrintLines(std.Out, "", lines)
		hasAttempts := slices.ContainsFunc(m.Places, func(p api.Location) bool { return p.Attempts > 0 })
		t.foundTried = t.foundTried || len(lines) > 0 || hasAttempts || m.Letter != nil
	}
	if m.Letter != nil {
		fmt.Fprintln(std.Out, p.Warn(admin.DescribeLetter(m.Letter)))
	}
	as := ""
	if t.hex {
		as = admin.AsHex
	}
	fmt.Fprintf(std.Out, "    %s\n\n", strings.ReplaceAll(admin.FormatBody(body, as), "\n", "\n    "))
}

// describeHistory says what has become of a message of the current page or, for nil, of the one that is gone.
func (t *findTool) describeHistory(m *api.FoundMessage) []string {
	return admin.DescribeHistory(t.last.Load(), m, len(t.states) > 0, localTime)
}

func (t *findTool) describePlace(p api.Location) string {
	text := admin.DescribePlace(p)
	if due := p.Due(t.answered); !due.IsZero() {
		text += ", at " + due.Format(time.DateTime)
	}
	return text
}
