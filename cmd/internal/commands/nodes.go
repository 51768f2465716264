package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

const nodesManual = `nsqmesh node list lists all nodes with their health, stock nsqds and nodes that
are down included.

usage: nsqmesh node list [options]

    nsqmesh node list
        all nodes

    nsqmesh node list -o json | jq -r '.nodes[].tcp_address'
        addresses for clients

It fails (exit status 1) if a node is dead, does not answer or is not healthy.
In JSON the nodes that are down are under "absent".
`

func Nodes() cli.Command {
	return cli.ToolCommand("node list", "list nodes and their health", nodesManual, func(f *cli.Flags) cli.Run {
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
	Sidecar  bool   `json:"sidecar,omitempty"`
}

// listNodes prints all nodes, including those that are down. It fails if one is unhealthy or unexpectedly missing.
func listNodes(ctx context.Context, c *cluster.Cluster, _ []string, std cli.Stdio) error {
	list, err := c.List(ctx, nil, std)
	if err != nil {
		return err
	}
	cluster.NoteLimited(list.Coverage, std)
	rows, absent := nodeRows(list.Nodes), []cluster.Absent{}
	var failed []error
	for _, err := range c.Missing(ctx, list.Coverage) {
		a, isAbsent := errors.AsType[cluster.Absent](err)
		if isAbsent {
			absent = append(absent, a)
		}
		if !isAbsent || !a.Harmless() {
			failed = append(failed, err)
		}
	}
	table := nodeTable(rows, absent, cli.NewPaint(std.Out, std.Environ))
	return cmp.Or(table.Show(std, map[string]any{"nodes": rows, "absent": absent}, "no nodes"), healthError(rows, failed))
}

// nodeRows returns the nodes that take part in the mesh, sorted by address.
func nodeRows(nodes []admin.NodeRow) []NodeRow {
	rows := []NodeRow{}
	for _, n := range nodes {
		if n.Standing() != standing.Up {
			continue
		}
		row := NodeRow{
			Hostname: n.Hostname, TCP: n.TCPAddress, HTTP: n.Address, Version: n.Version, Zone: n.Zone, Region: n.Region,
			Topics: n.Topics, Depth: n.Depth, Clients: n.Clients, Uptime: max(n.UpMs(), 0) / 1000, Health: "no answer",
			Sidecar: n.Sidecar,
		}
		if !n.Stock {
			row.Name, row.Release = n.Name, n.Release()
		}
		if n.Answers {
			row.Health = n.Health
		}
		rows = append(rows, row)
	}
	slices.SortStableFunc(rows, func(a, b NodeRow) int { return cmp.Compare(a.TCP, b.TCP) })
	return rows
}

func nodeTable(rows []NodeRow, absent []cluster.Absent, p cli.Paint) *cli.Table {
	t := &cli.Table{Head: []string{"NAME", "TCP", "HTTP", "HOST", "RELEASE", "ZONE", "REGION", " TOPICS", " DEPTH", " CONSUMERS", " UP", "HEALTH"}}
	add := addKindColumn(t, slices.ContainsFunc(rows, func(r NodeRow) bool { return r.Sidecar }) ||
		slices.ContainsFunc(absent, func(a cluster.Absent) bool { return a.Sidecar }))
	for _, r := range rows {
		health := p.Good(r.Health)
		if r.Health != "OK" {
			health = p.Bad(r.Health)
		}
		release := r.Release
		if r.Name == "" { // a stock nsqd has no name
			release = "nsqd " + r.Version
		}
		add(r.Sidecar, r.Name, r.TCP, r.HTTP, r.Hostname, release, r.Zone, r.Region, r.Topics, r.Depth, r.Clients,
			cli.Brief(time.Duration(r.Uptime)*time.Second), health)
	}
	for _, a := range absent {
		health := p.Bad(a.Status)
		if a.Empty {
			health = "stopped"
		} else if a.Stopped() {
			health = p.Warn("stopped")
		}
		add(a.Sidecar, a.Name, a.TCP, a.HTTP, a.Host, "", "", "", "", "", "", "", health)
	}
	return t
}

// addKindColumn returns the function that adds a row to a table of nodes. In a mesh with sidecars a last column shows them.
func addKindColumn(t *cli.Table, hasSidecars bool) (add func(sidecar bool, cells ...any)) {
	if hasSidecars {
		t.Head = append(t.Head, "KIND")
	}
	return func(sidecar bool, cells ...any) {
		if sidecar {
			cells = append(cells, "sidecar")
		} else if hasSidecars {
			cells = append(cells, "lasting")
		}
		t.Add(cells...)
	}
}

func healthError(rows []NodeRow, failed []error) error {
	if len(failed) > 0 {
		return fmt.Errorf("%w (nsqmesh node risk says what that means)", errors.Join(failed...))
	}
	for _, r := range rows {
		if r.Health != "OK" {
			return fmt.Errorf("node %s is not healthy: %s", cmp.Or(r.Name, r.TCP), r.Health)
		}
	}
	return nil
}
