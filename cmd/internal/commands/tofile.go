package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// defaultMsgTimeout is the default --msg-timeout of a node.
const defaultMsgTimeout = time.Minute

// defaultOutputDir is not nsq_to_file's /tmp, which many systems clear. A file may have the only copy of its messages.
const defaultOutputDir = "."

const toFileManual = `nsqmesh to-file writes the messages of topics to files, a line for each. It
takes the flags of nsq_to_file, names files as it does, and finishes a message
only after the file that holds it is on disk.

usage: nsqmesh to-file [options]

    nsqmesh to-file --topic=orders --output-dir=/var/log/nsq
        /var/log/nsq/orders.HOST.2026-11-28_10.log, a file for each hour

    nsqmesh to-file --topic=orders --output-dir=/var/log/nsq --gzip \
        --rotate-size=100000000
        compressed, and a new file after 100 MB

    nsqmesh to-file --topic-pattern='^audit' --output-dir=/var/log/nsq \
        --datetime-format=%Y-%m-%d \
        --filename-format='<TOPIC>/<DATETIME>.<HOST><REV>.log'
        all topics that begin with audit, also those that come later, each in
        its folder, a file for each day

    nsqmesh to-file --topic=orders --work-dir=/var/spool/nsq \
        --output-dir=/var/log/nsq --rotate-interval=5m
        files appear in --output-dir when they are complete (both folders on one
        file system)

Files go into the current folder unless you name another. Only their owner and
group may read them. A pattern skips the topics of results and of dead letters,
because archiving would remove those.

On a topic with key or replace, add --sync-interval=100ms: the next message of a
key comes only after the sync of the one before, and until its sync a job counts
as running.

SIGHUP closes the files, so that they can be moved away. SIGINT and SIGTERM
write the messages in flight, then exit. Newlines in messages are not escaped,
so such a message looks like several.
`

func ToFile() cli.Command {
	return cli.ToolCommand("to-file", "archive topics to files", toFileManual, func(f *cli.Flags) cli.Run {
		t := &toFileTool{
			source: newSource(f, "to_file", "nsq_to_file", cluster.DefaultTimeout), refresh: time.Minute, syncEvery: 30 * time.Second,
			skipped: map[string]string{},
			layout: archiveLayout{
				output: defaultOutputDir, gzipLevel: 6, format: "<TOPIC>.<HOST><REV>.<DATETIME>.log", datetime: "%Y-%m-%d_%H",
			},
		}
		f.Add(&t.pattern, "topic-pattern", "`regexp` of topics to archive, except those of results and dead letters")
		f.Add(&t.refresh, "topic-refresh", "look for more topics every `duration`", cli.Positive)
		f.Add(&t.layout.output, "output-dir", "`folder` for files")
		f.Add(&t.layout.work, "work-dir", "`folder` for files that are still being written (default --output-dir)")
		f.Add(&t.layout.format, "filename-format", "`format` of file names, with <TOPIC>, <HOST>, <PID>, <DATETIME> and <REV>")
		f.Add(&t.layout.datetime, "datetime-format", "`format` of <DATETIME>, as for strftime")
		f.Add(&t.layout.host, "host-identifier", "`text` for <HOST>, may hold <SHORT_HOST> and <HOSTNAME> (default <SHORT_HOST>)")
		f.Add(&t.layout.gzip, "gzip", "compress files")
		f.Add(&t.layout.gzipLevel, "gzip-level", "`level` of compression, 1 to 9")
		f.Add(cli.Bytes(&t.layout.rotateSize), "rotate-size", "start another file at this `size`, such as 100MB; 0 means no limit", cli.NotNegative)
		f.Add(&t.layout.rotateInterval, "rotate-interval", "start another file after this `duration`; 0 means no limit", cli.NotNegative)
		f.Add(&t.syncEvery, "sync-interval", "maximum `duration` between syncs to disk", cli.Positive)
		f.Add(&t.skipEmpty, "skip-empty-files", "create no file for a period without messages")
		f.Add(new(string), "log-level", "`level` of nsq_to_file, which has no effect here; see --verbose")
		f.Add(new(string), "log-prefix", "`text` of nsq_to_file, which has no effect here")
		return t.run
	})
}

type toFileTool struct {
	source    *source
	pattern   string
	refresh   time.Duration
	layout    archiveLayout
	syncEvery time.Duration
	skipEmpty bool

	match   *regexp.Regexp
	started time.Time
	fail    context.CancelCauseFunc

	// skipped holds the reason that was last printed for each topic that the pattern matches in vain.
	skipped map[string]string

	mu       sync.Mutex
	archives []*archive
	running  sync.WaitGroup
}

func (t *toFileTool) check() (err error) {
	switch {
	case t.layout.gzipLevel < 1 || t.layout.gzipLevel > 9:
		return cli.WrongUsage("invalid --gzip-level value (%d), should be 1-9", t.layout.gzipLevel)
	case len(t.source.topics) == 0 && t.pattern == "":
		return cli.WrongUsage("--topic or --topic-pattern required")
	case len(t.source.topics) == 0 && len(t.source.cluster.Nodes) > 0:
		return cli.WrongUsage("--lookupd-http-address must be specified when no --topic specified")
	}
	if t.match, err = regexp.Compile(t.pattern); err != nil {
		return cli.WrongUsage("--topic-pattern: %v", err)
	}
	return t.layout.resolve()
}

// run writes each topic to files until ctx ends or one of them fails, and then prints a summary.
func (t *toFileTool) run(ctx context.Context, words []string, std cli.Stdio) (err error) {
	if err := cmp.Or(t.source.read(words), t.check()); err != nil {
		return err
	}
	if err := t.layout.checkWritable(); err != nil {
		return fmt.Errorf("prepare --output-dir and --work-dir: %w", err)
	}
	t.started = time.Now()
	if err := t.source.open(ctx, std); err != nil {
		return err
	}
	if timeout := cmp.Or(t.source.opts.MsgTimeout, defaultMsgTimeout); t.syncEvery >= timeout {
		t.source.console.Say("--sync-interval %s is not shorter than the message timeout (%s, unless nodes set another): messages will be "+
			"redelivered before they are synced; see --consumer-opt=msg_timeout,...", t.syncEvery, timeout)
	}
	work, fail := context.WithCancelCause(ctx)
	t.fail = fail
	defer fail(nil)
	for _, topic := range t.source.topics {
		t.start(work, topic)
	}
	endStatus := t.source.console.Follow(t.status)
	t.supervise(work)
	t.running.Wait()
	endStatus()
	if cause := context.Cause(work); cause != nil && !errors.Is(cause, context.Canceled) {
		err = cause
	}
	return errors.Join(err, std.Show(t.sum(), func(cli.Stdio) { t.source.console.Say("archived %s", t.status()) }))
}

// supervise discovers topics and forwards SIGHUP to the archives until ctx ends.
func (t *toFileTool) supervise(ctx context.Context) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	var refresh <-chan time.Time
	if len(t.source.topics) == 0 {
		refresh = time.Tick(t.refresh)
		t.discover(ctx)
	}
	for {
		select {
		case <-refresh:
			t.discover(ctx)
		case <-hangups:
			for _, a := range t.archives {
				sleep.Signal(a.hangup) // one that is still pending covers this one
			}
		case <-ctx.Done():
			return
		}
	}
}

// isNew reports whether a topic matches --topic-pattern and has no archive yet.
func (t *toFileTool) isNew(topic string) bool {
	return t.match.MatchString(topic) && !slices.ContainsFunc(t.archives, func(a *archive) bool { return a.topic == topic })
}

// start starts the archive of a topic, if that is new.
func (t *toFileTool) start(ctx context.Context, topic string) {
	if !t.isNew(topic) {
		return
	}
	a := &archive{tool: t, topic: topic, messages: make(chan *nsq.Message), hangup: make(chan struct{}, 1)}
	c, err := t.source.consumer(ctx, topic, 1, func(m *nsq.Message) { a.messages <- m })
	if err != nil {
		t.fail(err)
		return
	}
	a.consumer = c
	t.mu.Lock()
	t.archives = append(t.archives, a)
	t.mu.Unlock()
	t.running.Go(func() {
		if err := a.run(ctx); err != nil {
			t.fail(fmt.Errorf("archive topic %s: %w", topic, err))
		}
	})
}

// toFileSummary is the result of to-file.
type toFileSummary struct {
	Messages  int64            `json:"messages"`
	Files     int64            `json:"files"`
	Topics    map[string]int64 `json:"topics"`
	Seconds   float64          `json:"seconds"`
	PerSecond float64          `json:"messages_per_second"`
}

func (t *toFileTool) sum() toFileSummary {
	t.mu.Lock()
	defer t.mu.Unlock()
	elapsed := time.Since(t.started)
	s := toFileSummary{Topics: map[string]int64{}, Seconds: elapsed.Seconds()}
	for _, a := range t.archives {
		n := a.written.Load()
		s.Topics[a.topic] = n
		s.Messages += n
		s.Files += a.files.Load()
	}
	s.PerSecond = cli.PerSecond(s.Messages, elapsed)
	return s
}

func (t *toFileTool) status() string {
	s := t.sum()
	return fmt.Sprintf("%s of %s in %s, %s/s on average", cli.Plural(s.Messages, "message"),
		cli.Plural(int64(len(s.Topics)), "topic"), cli.Plural(s.Files, "file"), cli.Grouped(int64(s.PerSecond)))
}
