package commands

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const errorsListed = 1000

// letterErrors is the output of dead-letter errors.
type letterErrors struct {
	// Rows takes the place of Counts.Groups.
	Rows []letterRow `json:"errors"`

	letters.Counts

	// Complete is set if every letter that matches the filters is in one of the groups.
	Complete bool             `json:"complete"`
	Missing  []api.Unsearched `json:"missing"`

	// TracesMissing lists the nodes that may have further traces.
	TracesMissing []api.Unsearched `json:"traces_missing,omitempty"`
}

// letterRow is a group of letters with its traces, which are absent without --traces.
type letterRow struct {
	letters.Group
	Traces []api.Trace `json:"traces,omitzero"`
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
	result.Rows = make([]letterRow, len(result.Groups))
	for i, g := range result.Groups {
		result.Rows[i].Group = g
	}
	if t.withTraces {
		if err := result.addTraces(ctx, c); err != nil {
			return err
		}
	}

	table := &cli.Table{Head: []string{" LETTERS", "IN", "FROM", "FIRST", "LAST", "ERROR"}}
	for _, g := range result.Groups {
		from := "unknown"
		if g.Topic != "" {
			from = strings.TrimSuffix(g.Topic+"/"+g.Channel, "/")
		}
		table.Add(g.Letters, g.In, from, localTime(g.First), localTime(g.Last), cmp.Or(admin.OneLine(g.Error), "(no known error)"))
	}
	err = table.Show(std, result, "no dead letters")
	if err == nil && t.withTraces && !std.JSON {
		err = std.Show(result, result.printTraces)
	}
	noteMissingTraces(result.TracesMissing, std)
	if result.Other > 0 {
		fmt.Fprintln(std.Err, "note:", result.Omission()+"; narrow it with --error, --from or --until")
	}
	if isPart {
		fmt.Fprintln(std.Err, "note: the count is incomplete, because of -n or --next")
	}
	t.printNextCursor(std)
	return cmp.Or(err, t.unsearched())
}

// addTraces gives each row its traces. It fetches those of each channel once.
func (e *letterErrors) addTraces(ctx context.Context, c *cluster.Cluster) error {
	byOrigin := map[api.QueueName]*letters.Traces{}
	for i := range e.Rows {
		row := &e.Rows[i]
		if row.Error == "" {
			row.Traces = []api.Trace{}
			continue
		}
		origin := api.QueueName{Topic: row.Topic, Channel: row.Channel}
		if byOrigin[origin] == nil {
			list, err := fetchTraces(ctx, c, row.Topic, row.Channel)
			if err != nil {
				return err
			}
			byOrigin[origin], e.TracesMissing = letters.NewTraces(list.Traces), withNodes(e.TracesMissing, list.Missing)
		}
		row.Traces = byOrigin[origin].Of(&row.Group)
	}
	return nil
}

func (e *letterErrors) printTraces(std cli.Stdio) {
	for _, row := range e.Rows {
		if row.Error != "" {
			heading := fmt.Sprintf("%s from %s/%s: %s", cli.Plural(row.Letters, "letter"), row.Topic, row.Channel, row.Error)
			printTraces(heading, row.Traces, std)
		}
	}
}
