package commands

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

const diskManual = `nsqmesh node disk shows what fills the data directories, by topic and by node.

usage: nsqmesh node disk [options] [NODE]

    nsqmesh node disk
        all nodes together

    nsqmesh node disk node-c -o json
        one node, in bytes

Waiting messages are not finished yet. Retained ones are finished, and kept for
replay. Replicas hold the replicated messages that another node delivers.
With the rows in brackets, which belong to no topic, they add up to what du
says.
`

// Disk returns the command that shows where the disk space goes.
func Disk() cli.Command {
	return cli.ToolCommand("node disk", "what fills the disks, by topic and by node", diskManual, func(f *cli.Flags) cli.Run {
		t := &diskTool{top: 20}
		f.Add(&t.top, "top", "show this `number` of the largest topics, and the others in one row; 0 shows all", cli.NotNegative)
		return cluster.NewFlags().Add(f).With(t.run)
	})
}

type diskTool struct{ top int }

func (t *diskTool) run(ctx context.Context, c *cluster.Cluster, words []string, std cli.Stdio) error {
	query := url.Values{}
	if len(words) == 1 {
		node, err := findNode(ctx, c, words[0])
		if err != nil {
			return err
		}
		query.Set("node", cmp.Or(node.ID, node.HTTP))
	}
	d := new(admin.Disk)
	err := c.View(ctx, "/disk", query, d)
	if cluster.IsNotFound(err) && len(words) == 1 {
		return fmt.Errorf("node %s does not exist", words[0])
	}
	if err != nil {
		return err
	}
	if len(d.Untold) > 0 {
		fmt.Fprintf(std.Err, "note: %s not included: stock nsqds do not report their disk\n", strings.Join(d.Untold, ", "))
	}
	return cmp.Or(std.Show(d, func(std cli.Stdio) { t.print(d, std) }), c.Uncovered(ctx, d.Coverage, std))
}

func (t *diskTool) print(d *admin.Disk, std cli.Stdio) {
	size, p := cli.ByteSize, cli.NewPaint(std.Out, std.Environ)
	topics := &cli.Table{Head: []string{"TOPIC", " TOTAL", " WAITING", " RETAINED", " REPLICAS", ""}}
	rows := d.Topics
	if t.top > 0 && len(rows) > t.top+1 { // summing up a single topic would save no row
		others := (&admin.Disk{Topics: rows[t.top:]}).Sum()
		others.Topic = fmt.Sprintf("%d more topics", len(rows)-t.top)
		rows = append(rows[:t.top:t.top], others)
	}
	for _, r := range rows {
		topics.Add(r.Topic, size(r.Bytes()), size(r.Waiting), size(r.Retained), size(r.Copies))
	}
	for _, r := range d.RestParts() {
		topics.Add("("+r.Name+")", size(r.Bytes), "", "", "", r.Help)
	}
	sum := d.Sum()
	topics.Add(p.Title("all"), size(d.Total), size(sum.Waiting), size(sum.Retained), size(sum.Copies))
	topics.Print(std.Out, p)

	nodes := &cli.Table{Head: []string{"NODE", " TOTAL", " WAITING", " RETAINED", " REPLICAS", " THE REST", " FREE"}}
	for _, n := range d.Nodes {
		rest, free := size(n.Rest), ""
		if d.Limited { // the user may see only some topics
			rest = "?"
		}
		if n.Free >= 0 {
			free = size(n.Free)
		}
		nodes.Add(n.Node, size(n.Total), size(n.Waiting), size(n.Retained), size(n.Copies), rest, free)
	}
	fmt.Fprintln(std.Out)
	nodes.Print(std.Out, p)
}
