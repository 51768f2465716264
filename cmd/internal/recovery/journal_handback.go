package recovery

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/handback"
)

// handBack moves a stopped node's durable messages to disk queues, and fails afterwards if any are not among them.
func (t *journalTool) handBack(ctx context.Context, replicas []string, std cli.Stdio) error {
	disk, err := nodesDisk(t.dataPath)
	if err != nil {
		return err
	}
	o := handback.Options{DataPath: t.dataPath, Disk: disk, Replicas: replicas, Log: t.log}
	std.Target = "the data directory " + t.dataPath
	approved, err := t.review.Approve(ctx, std, "Hand back?", func() (api.Plan, error) { return handBackPlan(o) })
	if !approved {
		return err
	}
	r, err := handback.Run(ctx, o)
	if files.NoSpace(err) {
		return fmt.Errorf("%w. No message is lost: make room for a copy of the backlog, and run the command again", err)
	}
	if err != nil {
		return err
	}
	err = std.Show(r, func(std cli.Stdio) {
		fmt.Fprintf(std.Out, "moved %s from the journals to disk queues, counting each channel's\n", cli.Plural(r.Messages, "message"))
		cli.PrintLines(std.Out, "note: ", handBackNotes(r))
	})
	if r.LargestBody > handback.StockMaxMsgSize {
		fmt.Fprintf(std.Err, "warning: start nsqd with --max-msg-size=%d or more, or it sets the larger messages aside as damaged\n", r.LargestBody)
	}
	if missing := handBackOmissions(r); len(missing) > 0 {
		return errors.Join(err, cli.Incomplete("%s", strings.Join(missing, "; ")))
	}
	return err
}

// nodesDisk returns a disk whose new files belong to the node's user. The directory itself may belong to root.
func nodesDisk(dataPath string) (files.System, error) {
	for _, name := range []string{"nsqmesh.id", "nsqd.dat"} {
		if disk, err := files.OwnedLike(filepath.Join(dataPath, name)); !errors.Is(err, fs.ErrNotExist) {
			return disk, err
		}
	}
	return nil, fmt.Errorf("%s is not the data directory of a node", dataPath)
}

func handBackPlan(o handback.Options) (plan api.Plan, _ error) {
	r, err := handback.Preview(o)
	plan.Notes = slices.Concat([]string{"this moves " + cli.Plural(r.Messages, "message") + " to disk queues"}, handBackOmissions(r))
	plan.Ends = handBackNotes(r)
	return plan, err
}

func handBackNotes(r handback.Result) (notes []string) {
	if r.Deferred > 0 {
		notes = append(notes, "nsqd keeps no delays, and delivers "+cli.Plural(r.Deferred, "deferred message")+" at once")
	}
	if r.Retained > 0 {
		notes = append(notes, "the history for replays ends, which has about "+cli.Plural(r.Retained, "message"))
	}
	for _, id := range r.Replicas {
		notes = append(notes, "other nodes may have the messages of journal "+id+" too: they come twice if one of those starts again, or hands it back")
	}
	return notes
}

// handBackOmissions says which messages nsqd does not get.
func handBackOmissions(r handback.Result) (all []string) {
	for _, dir := range r.Damaged {
		all = append(all, "messages in the damaged parts of a journal are missing, and its files are kept in "+dir)
	}
	for _, id := range slices.Sorted(maps.Keys(r.Left)) {
		all = append(all, fmt.Sprintf("the replica of journal %s keeps %s", id, cli.Plural(r.Left[id], "message")))
	}
	if len(r.Left) > 0 {
		all = append(all, "the other replicas deliver those while a majority runs. To give them to nsqd instead, "+
			"stop all nodes, and add each journal's id to this command on one node only")
	}
	return all
}
