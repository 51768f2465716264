package commands

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const backupManual = `nsqmesh backup copies a running mesh into one file: policies, topics, channels
with their places, and all durable and retained messages.

usage: nsqmesh backup create [options] [FILE]
       nsqmesh backup verify FILE    check a backup and show it, without a mesh

    nsqmesh backup create monday.backup
        publishing and consuming go on

    nsqmesh backup create - | zstd > monday.backup.zst
        to standard output; choose a new name, which the shell empties at once

    nsqmesh backup create --pipe='rclone rcat store:nsq/monday.backup'
        to any storage tool; the backup fails if the tool does

    zstdcat monday.backup.zst | nsqmesh backup verify -
        read all of it, and list its topics

It holds every durable message that was acknowledged before it began and is not
finished at its end. The messages of memory topics are not in it, nor are users,
keys and options. It needs the rights of an admin. nsqmesh backup restore is the
way back.

If a node that is needed stays down, it saves the rest, names what is missing,
and fails. Such a backup never replaces a complete FILE, but goes to
FILE.incomplete. With --pipe, the steps after the one that reads it do not run.
`

const (
	backupWait     = 30 * time.Second
	backupTimeout  = 30 * time.Second // for a request, which may wait for a disk
	standardStream = "-"

	// incompleteSuffix ends the name of an incomplete backup that has given way to another one.
	incompleteSuffix = ".incomplete"
)

// Backup returns the command that takes and verifies backups.
func Backup() cli.Command {
	return cli.ToolCommand("backup", "copy a running mesh into a file, or verify such a file", backupManual, func(f *cli.Flags) cli.Run {
		t := &backupTool{}
		t.add(f)
		f.Add(&t.overwrite, "overwrite", "replace FILE if it exists, once the new backup is whole, unless FILE is of another mesh")
		f.Add(&t.pipe, "pipe", "shell `command` that reads the backup from its input and stores it, in place of FILE")
		f.Add(&t.partial, "partial", "succeed although some messages cannot be reached in time; the backup is still marked as incomplete")
		return t.run
	})
}

// backupSession holds what backup and restore have in common.
type backupSession struct {
	cluster         *cluster.Flags
	wait            time.Duration
	partial         bool
	progress        bool
	console         *cli.Console
	messages, bytes atomic.Int64
}

func (t *backupSession) add(f *cli.Flags) {
	t.cluster, t.wait = cluster.NewFlags().WithTimeout(backupTimeout).Add(f), backupWait
	f.Add(&t.wait, "wait", "`duration` to wait for a node that is down, or for a failover", cli.NotNegative)
	f.Add(&t.progress, "progress", "print the progress every second, also without a terminal")
}

// open connects to the mesh, and returns what package backup needs to reach it and to report progress.
func (t *backupSession) open(ctx context.Context, std cli.Stdio) (backup.Mesh, error) {
	t.console = cli.NewConsole(std)
	t.console.Lines = t.progress
	c, err := t.cluster.Open(std)
	if err != nil {
		return backup.Mesh{}, err
	}
	report, err := c.Mesh(ctx)
	if err != nil {
		return backup.Mesh{}, err
	}
	self, err := report.Find(report.Self)
	return backup.Mesh{
		Client: c.API, Addresses: []string{self.HTTP}, Wait: t.wait,
		Progress: func(messages, bytes int64) { t.messages.Store(messages); t.bytes.Store(bytes) },
		Waiting:  func(obstacle string) { t.console.Say("waiting: %s", obstacle) },
	}, err
}

// follow shows the progress until end is called. total is the number of all messages, or 0 if that is unknown.
func (t *backupSession) follow(total int64) (end func()) {
	started := time.Now()
	return t.console.Follow(func() string {
		n, bytes := t.messages.Load(), t.bytes.Load()
		line := fmt.Sprintf("%s, %s, %s/s", cli.Plural(n, "message"), cli.ByteSize(bytes), cli.ByteSize(int64(cli.PerSecond(bytes, time.Since(started)))))
		if total > 0 {
			line += fmt.Sprintf(", %d%%", 100*n/total)
		}
		return line
	})
}

type backupTool struct {
	backupSession
	overwrite bool
	pipe      string
}

// run verifies a backup, or writes a new one to a file, standard output or the command of --pipe. It then tells the
// nodes whether the new backup was stored, for their events and metrics.
func (t *backupTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	verb, words := words[0], words[1:]
	switch {
	case verb == "verify":
		return verifyBackup(ctx, words[0], std)
	case t.pipe != "" && len(words) > 0:
		return cli.WrongUsage("--pipe takes the place of FILE; put quotes around its command")
	case t.pipe != "":
		words = []string{standardStream}
	case len(words) != 1:
		return cli.WrongUsage("name one file: nsqmesh backup create FILE")
	}
	store, err := t.destination(ctx, words[0], std)
	if err != nil {
		return err
	}
	mesh, err := t.open(ctx, std)
	if err != nil {
		return err
	}
	var summary *backup.Summary
	var incomplete error
	name, err := store(func(out io.Writer) (_ *backup.Summary, err error) {
		defer t.follow(0)()
		summary, err = backup.Take(ctx, mesh, out, t.partial)
		if errors.Is(err, backup.ErrIncomplete) {
			incomplete, err = err, nil
		}
		return summary, err
	})
	if err != nil { // the event omits the error, because the command of --pipe may contain a password
		backup.ReportFailure(ctx, mesh, errors.New("the backup was not stored; the output of its command says why"))
		return errors.Join(incomplete, err)
	}
	if err := backup.Confirm(ctx, mesh.Client, summary); err != nil {
		t.console.Say("note: %v", err)
	}
	if t.pipe == "" && words[0] == standardStream {
		std.Out = std.Err // the summary must not end up in the backup
	}
	err = std.Show(summary, func(std cli.Stdio) {
		fmt.Fprintf(std.Out, "backed up %s to %s in %s\n", describeBackup(summary), name, cli.Brief(summary.Ended.Sub(summary.Began)))
		printOmissions(std.Out, summary)
	})
	switch {
	case err != nil || len(summary.Gaps) == 0:
		return err
	case t.pipe != "" && incomplete != nil:
		return cli.Incomplete("%w. The pipe has got the rest, but no later step of its command has run", incomplete)
	case name == words[0]+incompleteSuffix: // also with --partial, because a script would go on with the old file
		return cli.Incomplete("%w: %s. It is saved as %s, and %s is not replaced",
			backup.ErrIncomplete, strings.Join(summary.Gaps, "; "), name, words[0])
	case incomplete != nil:
		return cli.Incomplete("%w. The rest is saved to %s", incomplete, name)
	}
	return nil
}

// takeFunc writes a backup. It returns no error for one that is incomplete.
type takeFunc func(io.Writer) (*backup.Summary, error)

// destination checks where the backup goes. The function that it returns opens that output, passes it to take, and says
// where the backup is.
func (t *backupTool) destination(ctx context.Context, name string, std cli.Stdio) (func(takeFunc) (string, error), error) {
	if t.pipe != "" {
		return func(take takeFunc) (string, error) {
			return "the pipe", pipeTo(ctx, t.pipe, std, func(out io.Writer) (goOn bool, _ error) {
				summary, err := take(out)
				return err == nil && !summary.Failed, err
			})
		}, nil
	}
	if name == standardStream {
		if cli.IsTerminal(std.Out) {
			return nil, cli.WrongUsage("a backup is not text: name a file, or redirect the output")
		}
		return func(take takeFunc) (string, error) {
			std.HideOutput()
			_, err := take(std.Out)
			return "standard output", err
		}, nil
	}
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return nil, cli.WrongUsage("%s is not a regular file; - stands for standard output", name)
	} else if err == nil && !t.overwrite && !holdsFailedBackup(name) {
		return nil, fmt.Errorf("%s exists: choose another name, or use --overwrite", name)
	}
	return func(take takeFunc) (string, error) { return t.writeFile(name, take) }, nil
}

// holdsFailedBackup reports whether a file is from a run that ended with an error, and so must not block the next attempt.
func holdsFailedBackup(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	s, err := backup.Verify(bufio.NewReaderSize(f, inputBuffer))
	return err == nil && s.Failed
}

// makeWay returns the name under which a new backup may be stored.
func (t *backupTool) makeWay(name string, taken *backup.Summary) (string, error) {
	beside := name + incompleteSuffix
	if err := mayReplace(name, taken); err != nil && len(taken.Gaps) > 0 {
		return beside, mayReplace(beside, taken)
	} else if err != nil {
		return "", err
	}
	if _, err := os.Stat(name); err != nil || t.overwrite {
		return name, nil
	}
	if err := mayReplace(beside, taken); err != nil {
		return "", err
	}
	return name, os.Rename(name, beside) // the failed attempt may have messages that this one lacks
}

// mayReplace returns an error if the file holds a backup of another mesh, or a more complete one than the new backup.
func mayReplace(name string, taken *backup.Summary) error {
	old, err := os.Open(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		defer old.Close()
		err = taken.MayReplace(old)
	}
	if err != nil {
		return fmt.Errorf("%s is not replaced: %w. Choose another name", name, err)
	}
	return nil
}

// writeFile gives a backup its name only when all of it is on disk, and returns that name. Only its owner may read the
// file, because it holds the bodies of all topics.
func (t *backupTool) writeFile(name string, take takeFunc) (string, error) {
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".*.unfinished")
	if err != nil {
		return "", fmt.Errorf("create %s: %w", name, cmp.Or(errors.Unwrap(err), err))
	}
	defer func() { _ = os.Remove(f.Name()) }() // unless it is renamed
	defer f.Close()
	taken, err := take(&syncingWriter{file: f})
	if err != nil {
		return "", err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return "", err
	}
	if name, err = t.makeWay(name, taken); err != nil {
		return "", err
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return "", err
	}
	if err := files.SyncDir(filepath.Dir(name)); err != nil {
		return "", err
	}
	if beside := name + incompleteSuffix; t.overwrite && len(taken.Gaps) == 0 && holdsFailedBackup(beside) && mayReplace(beside, taken) == nil {
		_ = os.Remove(beside) // it is outdated, and only takes room
	}
	return name, nil
}

// syncingWriter syncs a file after every few megabytes. One sync of a whole backup would hold up those of a node on the same
// disk, and with them its publishers.
type syncingWriter struct {
	file interface {
		io.Writer
		Sync() error
	}
	unsynced int
}

const maxUnsynced = 4 << 20

// Write syncs every few megabytes, because one large sync at the end would stall a node that shares the disk.
func (w *syncingWriter) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	w.unsynced += n
	if err != nil || w.unsynced < maxUnsynced {
		return n, err
	}
	w.unsynced = 0
	return n, w.file.Sync()
}

// readSummary reads and checks a whole backup.
func readSummary(ctx context.Context, name string, in io.Reader, std cli.Stdio) (*backup.Summary, error) {
	counted := &countingReader{in: in}
	defer cli.NewConsole(std).Follow(func() string { return "checking " + name + ": " + cli.ByteSize(counted.bytes.Load()) })()
	summary, err := cli.Interruptibly(ctx, func() (*backup.Summary, error) { return backup.Verify(bufio.NewReaderSize(counted, inputBuffer)) })
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return summary, nil
}

// countingReader counts what is read through it.
type countingReader struct {
	in    io.Reader
	bytes atomic.Int64
	lines int
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	c.bytes.Add(int64(n))
	c.lines += bytes.Count(p[:n], newline)
	return n, err
}

func verifyBackup(ctx context.Context, name string, std cli.Stdio) error {
	in, name, err := openInput(name, std.In)
	if err != nil {
		return err
	}
	defer in.Close()
	s, err := readSummary(ctx, name, in, std)
	if err != nil {
		return err
	}
	err = std.Show(s, func(std cli.Stdio) {
		if len(s.Topics) > 0 {
			backupTable(s).Print(std.Out, cli.NewPaint(std.Out, std.Environ))
			fmt.Fprintln(std.Out)
		}
		for _, rule := range s.Policies {
			fmt.Fprintf(std.Out, "policy %s: %v\n", rule.Pattern, rule.Policy)
		}
		verdict := "intact"
		if len(s.Gaps) > 0 {
			verdict = "INCOMPLETE, but can be read"
		}
		fmt.Fprintf(std.Out, "%s is %s: %s, taken at %s\n", name, verdict, describeBackup(s), s.Began.Local().Format("2006-01-02 15:04:05 -07:00"))
		printOmissions(std.Out, s)
	})
	if err == nil && len(s.Gaps) > 0 && !s.Failed { // no command has failed for it so far
		err = fmt.Errorf("%s was taken with --partial, and is incomplete", name)
	}
	return err
}

func backupTable(s *backup.Summary) *cli.Table {
	table := &cli.Table{Head: []string{"TOPIC", "CHANNEL", " UNFINISHED", " DEFERRED", " RETAINED", " SIZE", "NOTE"}}
	paused := map[bool]string{true: "paused"}
	for _, t := range s.Topics {
		c := cmp.Or(s.Contents[t.Name], new(backup.Contents))
		table.Add(t.Name, "", c.Waiting, c.Deferred, c.Retained, cli.ByteSize(c.Bytes), paused[t.Paused])
		for _, channel := range t.Channels {
			table.Add(t.Name, channel.Name, c.Unfinished[channel.Name], "", "", "", paused[channel.Paused])
		}
	}
	return table
}

func describeBackup(s *backup.Summary) string {
	return fmt.Sprintf("%s (%s), %s and %s", cli.Plural(s.Messages, "message"), cli.ByteSize(s.Bytes), cli.Plural(int64(len(s.Topics)), "topic"),
		cli.Plural(int64(len(s.Policies)), "policy"))
}

// printOmissions says what a backup does not hold, or may hold twice.
func printOmissions(w io.Writer, s *backup.Summary) {
	var topics []string
	rules, messages := policy.NewIndex(s.Policies), int64(0)
	for _, t := range s.Topics {
		if t.InMemory > 0 || !rules.For(t.Name).Durable() {
			topics, messages = append(topics, t.Name), messages+t.InMemory
		}
	}
	if len(topics) > 0 {
		fmt.Fprintf(w, "not in the backup: %s of memory topics (%s)\n", cli.Plural(messages, "message"), admin.JoinNames(topics))
	}
	if len(s.MissedSidecars) > 0 {
		fmt.Fprintf(w, "not in the backup: any durable messages on sidecars that could not be read (%s)\n", admin.JoinNames(s.MissedSidecars))
	}
	if s.Moved {
		fmt.Fprintln(w, "note: messages were moved while it was taken, so some may be in it twice")
	}
	cli.PrintLines(w, "INCOMPLETE: ", s.Gaps)
}
