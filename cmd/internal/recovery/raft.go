package recovery

import (
	"context"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/commands"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
)

const raftManual = `nsqmesh raft shows and operates the catalog group of a mesh: the few nodes with
--raft-bootstrap-expect, which agree on creates, deletes and pauses. Any node
can be asked.

usage: nsqmesh raft status             show the leader and the voters
       nsqmesh raft transfer [NODE]    make another voter the leader
       nsqmesh raft remove NODE        remove a server that is permanently gone
       nsqmesh raft snapshot           write a snapshot on the queried node
       nsqmesh raft off                let gossip decide instead of the group
       nsqmesh raft on                 let the group decide again
       nsqmesh raft recover --data-path=DIR
                                       make a stopped node the only voter
       nsqmesh raft discard --data-path=DIR PART
                                       delete a part of a stopped node's state

PART is "server", after which the node joins its group as a new server, or
"catalog", after which it has also forgotten that group and all it decided.

NODE is a node's name or id, or a server id or a prefix of one, as status shows
them.

    nsqmesh raft status --address=10.0.0.7:4161
        as that node sees it

    nsqmesh raft recover --data-path=/var/lib/nsqmesh
        on a voter that is stopped, when the others will never come back
`

// Raft returns nsqmesh raft.
func Raft() cli.Command {
	return cli.ToolCommand("raft", "show, operate and recover the catalog group of a mesh", raftManual, func(f *cli.Flags) cli.Run {
		t := &raftTool{review: cli.NewReview(f)}
		f.Add(&t.dataPath, "data-path", "with recover and discard, the data `directory` of the stopped node")
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type raftTool struct {
	dataPath string
	review   *cli.Review
}

// run performs a verb of "nsqmesh raft". recover and discard change a stopped node's files; the others call a running
// node.
func (t *raftTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	verb, arg := words[0], strings.Join(words[1:], "")
	switch verb {
	case "recover":
		repair := commands.Repair{Kind: admin.RecoverRaft, DataPath: t.dataPath, Question: "Make this node the only voter?"}
		return repair.Run(ctx, t.review, std, func() error { return t.recover(std) })
	case "discard":
		return t.discard(ctx, arg, std)
	case "status":
		var st api.Raft
		if err := c.Get(ctx, "/raft", nil, &st); err != nil {
			return err
		}
		return std.Show(st, func(std cli.Stdio) { t.print(st, std) })
	}
	approved, err := t.review.Approve(ctx, std, "Go on?", func() (api.Plan, error) { return admin.Kind("raft-" + verb).Plan(), nil })
	if !approved {
		return err
	}
	switch verb {
	case "transfer":
		return cli.Done(std, c.Post(ctx, "/raft/transfer", url.Values{"to": {arg}}, nil, nil), "another voter leads now")
	case "remove":
		return cli.Done(std, c.Post(ctx, "/raft/remove", url.Values{"server": {arg}}, nil, nil), "%s is removed", arg)
	}
	done := map[string]string{"snapshot": "the snapshot is written", "off": "gossip decides now", "on": "the catalog group decides now"}
	return cli.Done(std, c.Post(ctx, "/raft/"+verb, nil, nil, nil), "%s", done[verb])
}

// recover makes a stopped node the only voter of its catalog group, for when the majority is lost for good.
func (t *raftTool) recover(std cli.Stdio) error {
	if err := files.CheckOwner(filepath.Join(t.dataPath, "raft")); err != nil {
		return err
	}
	r, err := server.RecoverRaft(t.dataPath)
	return cli.Done(std, err, "server %s is now the only voter of group %s, generation %d\n"+
		"start its node; stop every other candidate, run nsqmesh raft discard --data-path=DIR server there, and start it",
		r.Server, r.Cluster, r.Generation)
}

// discard deletes a stopped node's Raft state, after confirmation. Part "catalog" also deletes its copy of the catalog.
func (t *raftTool) discard(ctx context.Context, part string, std cli.Stdio) error {
	repair := commands.Repair{Kind: admin.DiscardRaft, DataPath: t.dataPath, Question: "Discard the " + part + "?"}
	discard, done := server.DiscardRaftServer, "start this node: it joins as a new server"
	if part == "catalog" {
		repair.Kind, discard, done = admin.DiscardCatalog, server.DiscardCatalog, "this node has forgotten the catalog and its group"
	} else if part != "server" {
		return cli.WrongUsage("PART is server or catalog")
	}
	return repair.Run(ctx, t.review, std, func() error { return cli.Done(std, discard(t.dataPath), "%s", done) })
}

func (t *raftTool) print(st api.Raft, std cli.Stdio) {
	switch {
	case st.ClusterID == "":
		fmt.Fprintln(std.Out, "no catalog group; gossip decides on creates, deletes and pauses")
		return
	case !st.Authority:
		fmt.Fprintln(std.Out, "off: gossip decides on creates, deletes and pauses")
	case st.LeaderlessMs > 0:
		fmt.Fprintf(std.Out, "NO LEADER for %v, the last was %q\n", (time.Duration(st.LeaderlessMs) * time.Millisecond).Round(time.Second), st.LastLeader)
	default:
		fmt.Fprintf(std.Out, "led by %s\n", st.Leader)
	}
	if problem, _ := admin.RaftProblem(&st); problem != "" {
		fmt.Fprintln(std.Out, problem)
	}
	fmt.Fprintf(std.Out, "group %s, generation %d; the node that was asked is %s, applied %d\n\n", st.ClusterID, st.Generation, st.Role, st.AppliedIndex)
	table := cli.Table{Head: []string{"NODE", "ROLE", "ALIVE", "SERVER"}}
	for _, s := range st.Servers {
		table.Add(s.Name, s.Role(), map[bool]string{true: "yes", false: "no"}[s.Alive], s.ID)
	}
	table.Print(std.Out, cli.NewPaint(std.Out, std.Environ))
}
