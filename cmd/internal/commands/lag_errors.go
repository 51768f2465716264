package commands

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

const (
	recentError   = 5 * time.Minute // a channel that is not behind gets a row for this long after an error
	printedErrors = 3               // of each channel; -o json has all
)

// withErrors adds their latest errors to rows, and a row for each other channel with a recent one: failed messages may
// be deferred or given up, so that none waits. A channel that has finished everything gets no row, because scripts wait
// for an empty list.
func withErrors(rows []lagRow, list *admin.Listing) []lagRow {
	for _, c := range list.Channels {
		latest := list.Errors[c.Topic+"/"+c.Name]
		if len(latest) == 0 {
			continue
		}
		unfinished := c.Held() + c.Lost.DeadLettered + c.Lost.Discarded
		if i := slices.IndexFunc(rows, func(r lagRow) bool { return r.Topic == c.Topic && r.Channel == c.Name }); i >= 0 {
			rows[i].Errors = latest
		} else if unfinished > 0 && latest[0].AgoMs < recentError.Milliseconds() {
			row := channelLag(&c)
			row.Why, row.Errors = "messages have failed lately", latest
			rows = append(rows, row)
		}
	}
	return rows
}

// printErrors lists the latest errors of the rows' channels.
func printErrors(rows []lagRow, std cli.Stdio, p cli.Paint) {
	table := &cli.Table{Head: []string{"TOPIC", "CHANNEL", " AGO", " TIMES", "WORKER", "MESSAGE", "REASON", "LATEST ERRORS"}}
	for _, r := range rows {
		for _, f := range r.Errors[:min(len(r.Errors), printedErrors)] {
			workers := f.Worker + admin.DescribeOtherWorkers(f)
			table.Add(r.Topic, r.Channel, cli.Brief(time.Duration(f.AgoMs)*time.Millisecond), f.Count, workers, f.ID, f.Reason, f.Error)
		}
	}
	table.PrintSection(std.Out, p, "")
}
