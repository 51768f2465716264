package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

const nodesManual = `nsqmesh nodes lists the nodes that lookups return, stock nsqds included, with
the health of each.

usage: nsqmesh nodes [options]

    nsqmesh nodes
        all nodes

    nsqmesh nodes --output=json | jq -r '.nodes[].tcp_address'
        addresses for clients

It fails (exit status 1) if a node does not answer or is not healthy.
`

func Nodes() cli.Command {
	return cli.ToolCommand("nodes", "list nodes and their health", nodesManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(listNodes)
	})
}

// NodeRow is a node in the output of nodes.
type NodeRow struct {
	Hostname string `json:"hostname"`
	TCP      string `json:"tcp_address"`
	HTTP     string `json:"http_address"`
	Version  string `json:"version"`
	Zone     string `json:"topology_zone"`
	Region   string `json:"topology_region"`
	Topics   int    `json:"topics"`
	Depth    int64  `json:"depth"` // of its topics and channels together
	Clients  int64  `json:"client_count"`
	Uptime   int64  `json:"uptime_seconds"`
	Health   string `json:"health"`
}

func listNodes(ctx context.Context, c *cluster.Cluster, _ []string, std cli.Stdio) error {
	nodes, failed, err := fetchStats(ctx, c, nil)
	if err != nil {
		return err
	}
	rows := nodeRows(nodes)
	table := nodeTable(rows, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"nodes": rows}, "no nodes"), healthError(rows, failed))
}

func nodeRows(nodes []nodeStats) []NodeRow {
	rows := []NodeRow{}
	for _, s := range nodes {
		n := s.node
		row := NodeRow{
			Hostname: n.Hostname, TCP: n.TCP(), HTTP: n.HTTP(), Version: n.Version, Zone: n.Zone, Region: n.Region,
			Topics: len(n.Topics), Health: "no answer",
		}
		if s.err == nil {
			row.Health, row.Topics = s.Health, len(s.Topics)
			row.Uptime = max(0, int64(time.Since(time.Unix(s.StartTime, 0)).Seconds()))
		}
		for _, c := range s.byKey() {
			row.Depth += c.Depth
			row.Clients += c.Clients
		}
		rows = append(rows, row)
	}
	return rows
}

func nodeTable(rows []NodeRow, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"TCP", "HTTP", "HOST", "VERSION", "ZONE", "REGION", " TOPICS", " DEPTH", " CLIENTS", " UP", "HEALTH"}}
	for _, r := range rows {
		health := p.Good(r.Health)
		if r.Health != "OK" {
			health = p.Bad(r.Health)
		}
		t.Add(r.TCP, r.HTTP, r.Hostname, r.Version, r.Zone, r.Region, r.Topics, r.Depth, r.Clients,
			cli.Brief(time.Duration(r.Uptime)*time.Second), health)
	}
	return t
}

func healthError(rows []NodeRow, failed []error) error {
	if len(failed) > 0 {
		return errors.Join(failed...)
	}
	for _, r := range rows {
		if r.Health != "OK" {
			return fmt.Errorf("node %s is not healthy: %s", r.TCP, r.Health)
		}
	}
	return nil
}
