package tools

import (
	"cmp"
	"context"
	"fmt"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const errorsListed = 1000

// letterErrors is the output of dead-letter errors.
type letterErrors struct {
	letters.Counts

	// Complete is set if every letter that matches the filters is in one of the groups.
	Complete bool             `json:"complete"`
	Missing  []api.Unsearched `json:"missing"`
}

func (t *lettersTool) countErrors(ctx context.Context, c *cluster.Cluster, std cli.Stdio) error {
	var tally letters.Tally
	beginsLate := t.next != ""
	err := t.eachLetter(ctx, c, std, func(m *api.FoundMessage) error {
		tally.Add(m)
		return nil
	})
	if err != nil {
		return err
	}
	result := letterErrors{Counts: tally.Largest(errorsListed), Missing: append([]api.Unsearched{}, t.missing...)}
	isPart := beginsLate || t.next != ""
	isHidden := t.withheld || t.last.Load().Limited
	result.Complete = !isPart && !isHidden && len(t.missing) == 0 && result.Other == 0

	table := &cli.Table{Head: []string{" LETTERS", "IN", "FROM", "FIRST", "LAST", "ERROR"}}
	for _, g := range result.Groups {
		from := "unknown"
		if g.Topic != "" {
			from = g.Topic + "/" + g.Channel
		}
		table.Add(g.Letters, g.In, from, localTime(g.First), localTime(g.Last), cmp.Or(admin.OneLine(g.Error), "(no known error)"))
	}
	err = table.Show(std, result, "no dead letters")
	if result.Other > 0 {
		fmt.Fprintln(std.Err, "note:", result.Omission()+"; narrow it with --error, --from or --until")
	}
	if isPart {
		fmt.Fprintln(std.Err, "note: the count is incomplete, because of -n or --next")
	}
	t.printNextCursor(std)
	return cmp.Or(err, t.unsearched())
}
