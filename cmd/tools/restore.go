package tools

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/node/backup"
)

const restoreManual = `nsqmesh restore fills an empty mesh of any size from a file of nsqmesh backup.

usage: nsqmesh restore [options] FILE

    nsqmesh restore monday.backup
        into a mesh that has no topics; start the clients afterwards

    nsqmesh restore monday.backup --start-over
        after a restore that was interrupted

    zstdcat monday.backup.zst | nsqmesh restore -
        from a pipe, by way of a temporary file in $TMPDIR

It checks the whole file before it changes anything. Each channel continues
where it was, and messages keep their ids, attempts and due times. A mesh with
too few nodes gets fewer replicas, and the command says so. It needs the rights
of an admin.
`

// Restore returns the command that restores a backup.
func Restore() cli.Command {
	return cli.ToolCommand("restore", "fill an empty mesh from a backup", restoreManual, func(f *cli.Flags) cli.Run {
		t := &restoreTool{}
		t.add(f)
		f.Add(&t.startOver, "start-over", "if a restore of this backup has not finished, delete the backup's topics with all their messages, and begin again")
		f.Add(&t.partial, "partial", "accept a backup that is marked as incomplete")
		return t.run
	})
}

type restoreTool struct {
	meshCopy
	startOver bool
}

func (t *restoreTool) run(ctx context.Context, words []string, std cli.Stdio) error {
	if len(words) != 1 {
		return cli.WrongUsage("name one file: nsqmesh restore FILE")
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
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	started, end := time.Now(), t.follow(summary.Messages)
	done, err := backup.Restore(ctx, mesh, summary, f, t.startOver)
	end()
	if errors.Is(err, backup.ErrUnfinished) || errors.Is(err, backup.ErrInterrupted) {
		cause := strings.Replace(err.Error(), context.Canceled.Error(), "interrupted", 1)
		return fmt.Errorf("%s. Keep the clients stopped, and run the command again with --start-over: that deletes the backup's topics first", cause)
	}
	if err != nil {
		return explainRelease(err)
	}
	return std.Show(done, func(std cli.Stdio) {
		fmt.Fprintf(std.Out, "restored %s to %s in %s\n", describeBackup(summary), cli.Plural(int64(done.Nodes), "node"), cli.Brief(time.Since(started)))
		printOmissions(std.Out, summary)
		if done.MaybeTwice > 0 {
			fmt.Fprintf(std.Out, "note: up to %s may be there twice, because the answer of a node was lost\n", cli.Plural(done.MaybeTwice, "message"))
		}
		for _, note := range done.Notes {
			fmt.Fprintf(std.Out, "note: %s\n", note)
		}
	})
}
