package tools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/cluster"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const nodesManual = `nsqmesh nodes lists all nodes with their health, stock nsqds and nodes that are
down included.

usage: nsqmesh nodes [options]

    nsqmesh nodes
        all nodes

    nsqmesh nodes --output=json | jq -r '.nodes[].tcp_address'
        addresses for clients

It fails (exit status 1) if a node is dead, does not answer or is not healthy.
In JSON the nodes that are down are under "absent".
`

func Nodes() cli.Command {
	return cli.ToolCommand("nodes", "list nodes and their health", nodesManual, func(f *cli.Flags) cli.Run {
		return cluster.NewFlags().Add(f).With(listNodes)
	})
}

// NodeRow is a node in the output of nodes.
type NodeRow struct {
	Name     string `json:"name"`    // empty for a stock nsqd
	Release  string `json:"release"` // of nsqmesh; empty for a stock nsqd
	Hostname string `json:"hostname"`
	TCP      string `json:"tcp_address"`
	HTTP     string `json:"http_address"`
	Version  string `json:"version"` // of nsqd that it is compatible with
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
	var members []api.Member
	for _, n := range nodes {
		if n.member != nil {
			members = append(members, *n.member)
		}
	}
	rows, absent := nodeRows(nodes, c.Releases(ctx, members)), []cluster.Absent{}
	failed = slices.DeleteFunc(failed, func(err error) bool {
		a, is := errors.AsType[cluster.Absent](err)
		if is {
			absent = append(absent, a)
		}
		return is && a.Stopped()
	})
	table := nodeTable(rows, absent, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"nodes": rows, "absent": absent}, "no nodes"), healthError(rows, failed))
}

func nodeRows(nodes []nodeStats, releases map[string]string) []NodeRow {
	rows := []NodeRow{}
	for _, s := range nodes {
		n := s.node
		row := NodeRow{
			Hostname: n.Hostname, TCP: n.TCP(), HTTP: n.HTTP(), Version: n.Version, Zone: n.Zone, Region: n.Region,
			Topics: len(n.Topics), Health: "no answer",
		}
		if m := s.member; m != nil {
			row.Name, row.Release = m.Name, releases[m.ID]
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

func nodeTable(rows []NodeRow, absent []cluster.Absent, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"NAME", "TCP", "HTTP", "HOST", "RELEASE", "ZONE", "REGION", " TOPICS", " DEPTH", " CLIENTS", " UP", "HEALTH"}}
	for _, r := range rows {
		health := p.Good(r.Health)
		if r.Health != "OK" {
			health = p.Bad(r.Health)
		}
		release := r.Release
		if r.Name == "" {
			release = "nsqd " + r.Version
		}
		t.Add(r.Name, r.TCP, r.HTTP, r.Hostname, release, r.Zone, r.Region, r.Topics, r.Depth, r.Clients,
			cli.Brief(time.Duration(r.Uptime)*time.Second), health)
	}
	for _, a := range absent {
		health := p.Bad(a.Status)
		if a.Empty {
			health = "stopped"
		} else if a.Stopped() {
			health = p.Warn("stopped")
		}
		t.Add(a.Name, a.TCP, a.HTTP, a.Host, "", "", "", "", "", "", "", health)
	}
	return t
}

func healthError(rows []NodeRow, failed []error) error {
	if len(failed) > 0 {
		return fmt.Errorf("%w (nsqmesh risk says what that means)", errors.Join(failed...))
	}
	for _, r := range rows {
		if r.Health != "OK" {
			return fmt.Errorf("node %s is not healthy: %s", cmp.Or(r.Name, r.TCP), r.Health)
		}
	}
	return nil
}
