package commands

import (
	"context"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/internal/tomlfile"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const exportManual = `nsqmesh export prints the policies, topics and channels of the mesh as a file
that nsqmesh apply reads, for this mesh or another.

usage: nsqmesh export

    nsqmesh export > mesh.toml

It leaves out ephemeral names, pauses, the nodes that are homes, and policies in
the config files of nodes. While a node is down or a restore runs, it marks the
file as incomplete and fails.
`

// Export returns the command that prints the file of a mesh.
func Export() cli.Command {
	return cli.ToolCommand("export", "print policies, topics and channels as a file", exportManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().WithTimeout(historyTimeout).Add(f).With(export)
	})
}

func export(ctx context.Context, c *cluster.Cluster, _ []string, std cli.Stdio) error {
	var e api.Export
	if err := c.View(ctx, "/definition", nil, &e); err != nil {
		return explainStock(err)
	}
	cli.PrintLines(std.Err, "note: ", e.Notes)
	err := std.Show(e, func(std cli.Stdio) { fmt.Fprint(std.Out, tomlfile.FormatMesh(e)) })
	if err == nil && len(e.Gaps) > 0 {
		return cli.Incomplete("the export is incomplete: %s", strings.Join(e.Gaps, "; "))
	}
	return err
}
