package commands

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/node/backup"
)

const restoreManual = `nsqmesh backup restore brings back a mesh or some topics from a file of nsqmesh
backup.

usage: nsqmesh backup restore [options] FILE

    nsqmesh backup restore monday.backup
        everything, into a new mesh of any size

    nsqmesh backup restore monday.backup --topic=orders
        one topic with its policy, into a running mesh

    nsqmesh backup restore monday.backup --topic=orders --as=orders_monday
        beside the topic that is in use, and without its schedule

    zstdcat monday.backup.zst | nsqmesh backup restore -
        from a pipe, by way of a temporary file in $TMPDIR

Before it changes anything, it checks the whole file and the limits and disks of
the nodes, and says what will differ. Topics are closed to clients until they
are whole. If it is interrupted, run it again: it goes on where it was.

Each channel continues where it was, and messages keep their ids, attempts and
due times. It needs the rights of an admin.
`

// Restore returns the command that restores a backup.
func Restore() cli.Command {
	return cli.ToolCommand("backup restore", "bring back a mesh or some topics from a backup", restoreManual, func(f *cli.Flags) cli.Run {
		t := &restoreTool{}
		t.add(f)
		f.Add(&t.topics, "topic", "restore only this `topic`, into a mesh that may have others; may be repeated")
		f.Add(&t.as, "as", "the new `name` of the topic; one for each --topic")
		f.Add(&t.preview, "preview", "say what would be restored and what would differ, and change nothing")
		f.Add(&t.startOver, "start-over", "if a restore of this backup has not finished, delete what it has stored and begin again, instead of going on")
		f.Add(&t.partial, "partial", "accept a backup that is marked as incomplete")
		return t.run
	})
}

type restoreTool struct {
	backupSession
	topics, as         []string
	startOver, preview bool
}

// chosen returns the new name of each topic that the flags select.
func (t *restoreTool) chosen() (map[string]string, error) {
	if len(t.as) > 0 && len(t.as) != len(t.topics) {
		return nil, cli.WrongUsage("give one --as for each --topic, or none")
	}
	all := map[string]string{}
	for i, topic := range t.topics {
		if _, twice := all[topic]; twice {
			return nil, cli.WrongUsage("--topic=%s is given twice", topic)
		}
		all[topic] = topic
		if len(t.as) > 0 {
			all[topic] = t.as[i]
		}
	}
	return all, nil
}

// run verifies the whole backup file, plans its restore into the mesh, and then performs or previews that plan.
func (t *restoreTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	topics, err := t.chosen()
	if err != nil {
		return err
	}
	name := words[0]
	f, err := openBackup(ctx, name, std)
	if err != nil {
		return err
	}
	defer f.Close()
	if name == standardStream {
		name = "standard input"
	}
	mesh, err := t.open(ctx, std)
	if err != nil {
		return err
	}
	summary, err := readSummary(ctx, name, f, std)
	if err != nil {
		return err
	}
	if len(summary.Gaps) > 0 && !t.partial {
		return fmt.Errorf("%s is incomplete, and --partial restores it all the same. When it was taken: %s", name, strings.Join(summary.Gaps, "; "))
	}
	restorer, err := backup.Plan(ctx, mesh, summary, f, backup.Options{Topics: topics, StartOver: t.startOver})
	if errors.Is(err, backup.ErrInterrupted) {
		return fmt.Errorf("%w, and cannot go on. Keep the clients stopped, and add --start-over: that deletes the backup's topics first", err)
	}
	if err != nil {
		return err
	}
	return t.restore(ctx, restorer, std)
}

func (t *restoreTool) restore(ctx context.Context, restorer *backup.Restorer, std cli.Stdio) error {
	summary, planned := restorer.Summary(), restorer.Planned()
	what := describeBackup(summary) + " to " + cli.Plural(int64(planned.Nodes), "node")
	if t.preview {
		return showRestored(std, "would restore "+what, summary, planned)
	}
	cli.PrintLines(std.Err, "plan: ", planned.Notes)
	started, end := time.Now(), t.follow(summary.Messages)
	done, err := restorer.Run(ctx)
	end()
	if errors.Is(err, backup.ErrUnfinished) {
		return fmt.Errorf("%s. Run the same command again to go on", strings.Replace(err.Error(), context.Canceled.Error(), "interrupted", 1))
	}
	if err != nil {
		return err
	}
	if cli.IsTerminal(std.Out) && !std.JSON { // the plan is still on the screen
		done.Notes = slices.DeleteFunc(slices.Clone(done.Notes), func(note string) bool { return slices.Contains(planned.Notes, note) })
	}
	return showRestored(std, "restored "+what+" in "+cli.Brief(time.Since(started)), summary, done)
}

func showRestored(std cli.Stdio, headline string, summary *backup.Summary, done *backup.Restored) error {
	if std.JSON {
		cli.PrintLines(std.Err, "INCOMPLETE: ", summary.Gaps)
	}
	return std.Show(done, func(std cli.Stdio) {
		fmt.Fprintln(std.Out, headline)
		printOmissions(std.Out, summary)
		if done.MaybeTwice > 0 {
			fmt.Fprintf(std.Out, "note: up to %s may be there twice, because the answer of a node was lost\n", cli.Plural(done.MaybeTwice, "message"))
		}
		cli.PrintLines(std.Out, "note: ", done.Notes)
	})
}
