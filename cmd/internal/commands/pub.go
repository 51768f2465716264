package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	defaultRetry       = 30 * time.Second
	readerPollInterval = 20 * time.Millisecond // time between checks, after an interrupt, whether the reader blocks
)

const pubManual = `nsqmesh pub publishes the lines or records of its input, or of files.

usage: nsqmesh pub [options] TOPIC [FILE...]
       nsqmesh pub [options] --topic=TOPIC [FILE...]

    nsqmesh pub orders --message='{"order": 17}'
        one message; -m is short for --message

    tail -f orders.log | nsqmesh pub orders
        a message for each line of standard input

    nsqmesh pub orders --rate=1000 monday.log tuesday.log
        two files, a message for each line, a thousand a second

    nsqmesh pub orders --format=json orders.json
        a message for each element of an array, or for each object

    nsqmesh pub orders --format=csv orders.csv
        a JSON object for each row, with the names of the header as keys

    nsqmesh pub images --whole a.png b.png
        each file is one message

    find . -print0 | nsqmesh pub files --delimiter='\0'
        records that end in a zero byte

    nsqmesh pub orders --nsqd-tcp-address=mq1:4150 --nsqd-tcp-address=mq2:4150 \
        orders.log
        to the first of these nodes, and to the next when it fails

All messages go to one node until it fails. --all publishes every message to
every named node, as to_nsq does. If a node dies before it has acknowledged
messages, they are published again elsewhere. None is lost, and the summary says
how many may be duplicates, and how many dedupe or unique has left out.
`

func Pub() cli.Command {
	return cli.ToolCommand("pub", "publish lines of standard input or of files", pubManual, func(f *cli.Flags) cli.Run {
		t := &pubTool{routeFlags: newRouteFlags(f, "TCP `address` of a node to publish to; repeat for more"),
			format: cli.Choice{Words: []string{formatLines, formatJSON, formatCSV}}, encoding: cli.OneOf(encodingUnicode, encodingWindows)}
		f.Add(&cli.Once{Text: &t.topic}, "topic", "`topic` to publish to")
		f.Add(&cli.Once{Text: &t.message}, "message", "publish this `text` as one message, instead of the input")
		f.Add(&cli.Once{Text: &t.message}, "m", "the same as --message, with this `text`")
		f.Add(&t.all, "all", "publish everything to every node that is named, not only to the first that works")
		f.Add(&t.format, "format", "read the input as `lines|json|csv`; without this flag as lines, with a warning if it looks like one of the others")
		f.Add(&t.encoding, "encoding", "JSON or CSV is in `unicode|windows-1252`; unicode is UTF-8 or UTF-16")
		f.Add(&t.columns, "columns", "`names` of the columns, separated by commas, for CSV without a header")
		f.Add(&t.skipLines, "skip-lines", "leave out this `number` of lines at the start of JSON or CSV, such as a title", cli.NotNegative)
		f.Add(&t.delimiter, "delimiter", "`byte` that ends a record; without this flag input is text, whose lines may end in CR LF. "+
			"In CSV it separates the columns, and is found by itself if it is , ; | or a tab",
			cli.Texts(func(s string) bool { _, ok := parseDelimiter(s); return ok }, "must be a single byte, not %q"))
		f.Lookup("delimiter").DefValue = `\n`
		f.Add(&t.whole, "whole", "each file, or all of standard input, is one message")
		f.Add(&t.rate, "rate", "publish at most this `number` of messages a second", cli.NotNegative)
		f.Add(&t.deferred, "defer", "deliver messages only after this `duration`; beyond 1h the topic needs the policy setting max-defer", cli.NotNegative)
		f.Add(&t.quiet, "quiet", "print no summary")
		return t.run
	})
}

type pubTool struct {
	*routeFlags
	topic, message   string
	all              bool
	delimiter        string // empty for lines of text
	whole            bool
	format, encoding cli.Choice
	columns          string
	skipLines        int
	rate             int
	deferred         time.Duration
	quiet            bool

	console *cli.Console
	pool    *producerPool
	routes  []*route // a single route, or with --all one per node; each message goes to every route
	pacer   pacer
	limit   recordLimit
	started time.Time
	total   int64 // bytes of all files, if that is known
	done    struct{ messages, bytes, empty, notUTF8, read atomic.Int64 }
	next    position // start of the unpublished input
}

// check validates the options and input files before anything is published, and sums the file sizes for the progress
// line.
func (t *pubTool) check(files []string) error {
	switch {
	case t.topic == "":
		return cli.WrongUsage("which topic? nsqmesh pub TOPIC [FILE...]")
	case !names.ValidTopic(t.topic):
		return cli.WrongUsage("--topic is invalid: %q", t.topic)
	case t.all && len(t.cluster.Nodes) == 0:
		return cli.WrongUsage("--all needs --nsqd-tcp-address")
	}
	if err := t.checkFormat(); err != nil {
		return err
	}
	for _, name := range files {
		info, err := os.Stat(name)
		switch {
		case name == standardStream:
		case errors.Is(err, fs.ErrNotExist): // before anything is published
			return fmt.Errorf("%s: no such file; pub takes one topic, and then files (to publish a text: nsqmesh pub %s --message='%s')",
				name, t.topic, strings.ReplaceAll(strings.Join(files, " "), "'", `'\''`))
		case err != nil:
			return err
		case info.IsDir():
			return cli.WrongUsage("%s is a directory", name)
		default:
			t.total += info.Size()
			if t.isText() && info.Mode().IsRegular() {
				if err := checkText(name); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkFormat refuses options that have no effect on the format.
func (t *pubTool) checkFormat() error {
	switch f := t.inputFormat(); {
	case t.whole && f.name != "":
		return cli.WrongUsage("--whole and --format exclude each other")
	case f.name == formatJSON && t.delimiter != "":
		return cli.WrongUsage("--delimiter has no meaning in JSON")
	case f.name != formatCSV && t.columns != "":
		return cli.WrongUsage("--columns needs --format=csv")
	case len(unique(f.columns)) < len(f.columns):
		return cli.WrongUsage("--columns has a name twice")
	case !f.structured() && (f.skipLines > 0 || f.encoding != encodingUnicode):
		return cli.WrongUsage("--skip-lines and --encoding need --format=csv or --format=json")
	}
	return nil
}

func (t *pubTool) inputFormat() inputFormat {
	f := inputFormat{name: t.format.Word, encoding: t.encoding.Word, skipLines: t.skipLines}
	f.separator, _ = parseDelimiter(t.delimiter)
	if t.columns != "" {
		f.columns = cli.SplitCommas(t.columns)
	}
	return f
}

// isText reports whether the input is treated as lines of text. It is binary with --whole, or with a --delimiter that is neither printable
// nor a tab.
func (t *pubTool) isText() bool {
	textDelimiter := t.delimiter == "" || t.delimiter == `\t` || (len(t.delimiter) == 1 && t.delimiter >= " ")
	return textDelimiter && !t.whole && !t.inputFormat().structured()
}

// run publishes files, standard input or --message, while another goroutine reads ahead. If it is interrupted in a
// file, its error says where to resume.
func (t *pubTool) run(ctx context.Context, files []string, std cli.Stdio) error {
	if t.topic == "" && len(files) > 0 {
		if info, err := os.Stat(files[0]); err == nil && info.Mode().IsRegular() && t.message == "" && !t.quiet {
			fmt.Fprintf(std.Err, "note: %s is taken as the topic; to publish that file, name a topic first\n", files[0])
		}
		t.topic, files = files[0], files[1:]
	}
	if t.message != "" {
		if len(files) > 0 || t.format.Word != "" {
			return cli.WrongUsage("--message excludes files and --format")
		}
		t.whole, std.In = true, strings.NewReader(t.message)
	}
	if err := t.check(files); err != nil {
		return err
	}
	delimiter, _ := parseDelimiter(cmp.Or(t.delimiter, "\n"))
	t.pacer.perSecond = t.rate
	if err := t.findRoutes(ctx, std); err != nil {
		return err
	}
	r := &recordReader{delimiter: delimiter, text: t.isText(), whole: t.whole, maxRecords: batchRecords,
		format: t.inputFormat(), limit: t.limit, say: t.console.Say,
		out: make(chan batch), receiverDone: make(chan struct{})}
	defer close(r.receiverDone)
	if t.rate > 0 {
		r.maxRecords = min(r.maxRecords, t.rate) // keeps Ctrl-C quick, since all that was read is still published
	}
	if len(files) == 0 && cli.IsTerminal(std.In) {
		t.console.Say("each line is a message of %s; Ctrl-D ends", t.topic)
	}
	t.started = time.Now()
	go r.read(ctx, files, std.In)
	endStatus := t.console.Follow(t.status)
	err := t.publishAll(ctx, r)
	endStatus()
	if printErr := t.summary(std, err); printErr != nil {
		return printErr
	}
	readsFile := slices.ContainsFunc(files, func(f string) bool { return f != standardStream })
	if errors.Is(err, errInterrupted) && !readsFile {
		return nil // a stream has no position to resume from
	}
	if errors.Is(err, errInterrupted) {
		return fmt.Errorf("%w: what is left begins at %s", err, t.next)
	}
	return err
}

// findRoutes finds the nodes to publish to, without connecting. Each route gets every message and fails over among its
// nodes. So there is one route with all nodes or, with --all, one for each node.
func (t *pubTool) findRoutes(ctx context.Context, std cli.Stdio) error {
	r, nodes, err := t.findRoute(ctx, std, "pub", t.topic)
	if err != nil {
		return err
	}
	t.pool, t.console = r.pool, r.console
	t.limit = sync.OnceValue(func() int { return maxMessageSize(ctx, t.pool.dialer, nodes[0]) })
	if !t.all {
		t.routes = []*route{r}
		return nil
	}
	for _, node := range nodes {
		single := *r
		single.nodes = newDestinations(inOrder, []string{node})
		t.routes = append(t.routes, &single)
	}
	return nil
}

// publishAll publishes all records. When ctx is done it publishes those that were already read, and returns.
func (t *pubTool) publishAll(ctx context.Context, r *recordReader) error {
	interrupted := ctx.Done()
	var poll <-chan time.Time
	for {
		select {
		case b, more := <-r.out:
			if !more && r.err != nil && !errors.Is(r.err, errInterrupted) {
				return fmt.Errorf("%w (published before it: %s)", r.err, cli.Plural(t.done.messages.Load(), "message"))
			}
			if !more {
				return r.err
			}
			if err := t.publish(ctx, b); err != nil {
				return err
			}
		case <-interrupted:
			interrupted, poll = nil, time.Tick(readerPollInterval)
		case <-poll:
			if r.blocked.Load() {
				return errInterrupted // the read may never return, and everything before it is published
			}
		}
	}
}

// publish publishes a batch in parts as large as the rate allows.
func (t *pubTool) publish(ctx context.Context, b batch) error {
	for rest := b.bodies; len(rest) > 0; {
		n := t.pacer.batchSize(len(rest))
		t.pacer.wait(ctx, n)
		err := t.send(ctx, rest[:n])
		switch {
		case err != nil && t.message != "": // there is no input to resume
			return err
		case err != nil:
			return fmt.Errorf("%w (read up to %s)", err, b.after)
		}
		rest = rest[n:]
	}
	t.next = b.after
	t.done.empty.Add(b.empty)
	t.done.read.Add(b.read)
	return nil
}

// send publishes messages in one batch. If a node refuses the batch, it publishes them one by one up to the bad one.
func (t *pubTool) send(ctx context.Context, bodies [][]byte) error {
	published := make([]int, len(t.routes))
	err := errors.Join(cluster.InParallel(len(t.routes), func(i int) (err error) {
		published[i], err = t.routes[i].publish(ctx, t.topic, t.deferred, bodies)
		return err
	})...)
	n := slices.Min(published)
	t.count(bodies[:n])
	if err == nil {
		return nil
	}
	bodies = bodies[n:]
	firstIsBad := len(bodies) == 1 || t.deferred > 0
	mayRepeat := len(t.routes) <= 1 // with --all, other nodes may have taken the batch, and would get it twice
	if firstIsBad || !mayRepeat || !messageRejected(err) {
		return fmt.Errorf("publish message %d (%s): %w", t.done.messages.Load()+1, cli.ByteSize(int64(len(bodies[0]))), err)
	}
	for i := range bodies {
		if err := t.send(ctx, bodies[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (t *pubTool) count(bodies [][]byte) {
	for _, b := range bodies {
		t.done.bytes.Add(int64(len(b)))
		if t.isText() && !utf8.Valid(b) {
			t.done.notUTF8.Add(1)
		}
	}
	t.done.messages.Add(int64(len(bodies)))
}

func (t *pubTool) status() string {
	n := t.done.messages.Load()
	line := fmt.Sprintf("%s, %s, %s/s", cli.Plural(n, "message"), cli.ByteSize(t.done.bytes.Load()),
		cli.Grouped(int64(cli.PerSecond(n, time.Since(t.started)))))
	if t.total > 0 {
		line += fmt.Sprintf(", %d%%", min(100, 100*t.done.read.Load()/t.total))
	}
	return line
}

// PubSummary is the result of pub.
type PubSummary struct {
	Topic          string           `json:"topic"`
	Messages       int64            `json:"messages"`
	Bytes          int64            `json:"bytes"`
	Empty          int64            `json:"empty_skipped"`
	NotUTF8        int64            `json:"not_utf8,omitempty"` // messages of a text that are not in UTF-8
	MaybeDuplicate int64            `json:"maybe_twice"`
	Duplicates     int64            `json:"duplicates,omitempty"` // that dedupe or unique has left out; Messages includes them
	OtherBodies    int64            `json:"duplicates_with_other_body,omitempty"`
	Seconds        float64          `json:"seconds"`
	PerSecond      float64          `json:"messages_per_second"`
	Nodes          map[string]int64 `json:"nodes"`
	Error          string           `json:"error,omitempty"`
}

// summary closes the connections and prints how much was published. err is the error that ended publishing, if any.
func (t *pubTool) summary(std cli.Stdio, err error) error {
	elapsed := time.Since(t.started)
	s := PubSummary{
		Topic: t.topic, Messages: t.done.messages.Load(), Bytes: t.done.bytes.Load(), Empty: t.done.empty.Load(), NotUTF8: t.done.notUTF8.Load(),
		Seconds: elapsed.Seconds(), PerSecond: cli.PerSecond(t.done.messages.Load(), elapsed), MaybeDuplicate: t.pool.close(), Nodes: t.pool.sent,
	}
	s.Duplicates, s.OtherBodies = t.pool.duplicates.Load(), t.pool.otherBodies.Load()
	if err != nil {
		s.Error = err.Error()
	}
	return std.Show(s, func(cli.Stdio) {
		if !t.quiet {
			t.console.Say("%s", s.text(elapsed, errors.Is(err, errInterrupted)))
		}
	})
}

func (s *PubSummary) text(elapsed time.Duration, interrupted bool) string {
	verb := "published"
	if s.Duplicates > 0 {
		verb = "sent"
	}
	text := fmt.Sprintf("%s %s (%s) to %s in %s, %s/s", verb, cli.Plural(s.Messages, "message"), cli.ByteSize(s.Bytes), s.Topic,
		cli.Brief(elapsed), cli.Grouped(int64(s.PerSecond)))
	if nodes := slices.Sorted(maps.Keys(s.Nodes)); len(nodes) > 0 {
		text += ", on " + strings.Join(nodes, " and ")
	}
	if s.Duplicates > 0 {
		text += "; the topic " + describeLeftOut(s.Duplicates, s.OtherBodies)
	}
	if s.Empty > 0 {
		text += fmt.Sprintf("; skipped %s", cli.Plural(s.Empty, "empty record"))
	}
	if s.NotUTF8 > 0 {
		text += fmt.Sprintf("; not in UTF-8, and published as they are: %s", cli.Plural(s.NotUTF8, "message"))
	}
	if s.MaybeDuplicate > 0 {
		text += fmt.Sprintf("; up to %s may be there twice", cli.Plural(s.MaybeDuplicate, "message"))
	}
	if interrupted {
		text += "; interrupted"
	}
	return text
}

// pacer limits a rate to perSecond items, spread evenly. Zero means no limit. It is not safe for concurrent use.
type pacer struct {
	perSecond int
	next      time.Time
}

// batchSize returns how many of n items may be sent at once, at least one.
func (p *pacer) batchSize(n int) int {
	if p.perSecond <= 0 {
		return n
	}
	return min(n, max(1, p.perSecond/20)) // the items of 50 ms
}

// wait blocks until n more items are due or ctx ends.
func (p *pacer) wait(ctx context.Context, n int) {
	if p.perSecond <= 0 {
		return
	}
	now := time.Now()
	if p.next.Before(now) {
		p.next = now // unused time earns no burst
	}
	sleep.For(ctx, p.next.Sub(now))
	p.next = p.next.Add(time.Duration(n) * time.Second / time.Duration(p.perSecond))
}
