package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// Lookups list only the nodes that are up. A command that relies on them alone would show less than there is, and not say so.

// Members returns the members of the mesh. It returns none if the lookups are stock nsqlookupds, or do not answer.
func (c *Cluster) Members(ctx context.Context) []api.Member {
	mesh, err := c.report(ctx, withoutComparing)
	if err != nil {
		return nil
	}
	return mesh.Members
}

// Absent is a member that lookups leave out, with its messages, because it is dead or was stopped.
type Absent struct {
	Name    string `json:"name"`
	Status  string `json:"status"` // dead, left or unknown
	ForMs   int64  `json:"status_for_ms"`
	TCP     string `json:"tcp_address"`
	HTTP    string `json:"http_address"`
	Host    string `json:"hostname"`
	Empty   bool   `json:"empty,omitempty"` // it was stopped and holds nothing, so nothing is missing
	Sidecar bool   `json:"sidecar,omitempty"`

	id          string
	idleSidecar bool // see admin.Missing
}

// AbsentOf returns the members that are down. Lookups leave them out, so commands use this to say what is missing.
func AbsentOf(members []api.Member) []Absent {
	all := []Absent{}
	for i := range members {
		m := &members[i]
		wasNoNsqd := m.Version != "" && m.TCPPort+m.HTTPPort <= 0 // without a version, its ports are merely unknown
		if s := standing.Of(m.Status, m.Empty); s.IsStopped() || (s == standing.Lost && !wasNoNsqd) {
			all = append(all, Absent{
				Name: label(m), Status: m.Status, ForMs: m.StatusForMs, TCP: joinPort(m.BroadcastAddress, m.TCPPort),
				HTTP: HTTPOf(m), Host: m.Hostname, Empty: m.Empty, Sidecar: m.Sidecar, id: m.ID,
			})
		}
	}
	return all
}

// HTTPOf returns the address of a member's nsqd API, or nothing if it has none.
func HTTPOf(m *api.Member) string { return joinPort(m.BroadcastAddress, m.HTTPPort) }

// Stopped reports whether somebody stopped the node.
func (a Absent) Stopped() bool { return standing.Of(a.Status, a.Empty).IsStopped() }

// Effects returns what the node's absence means.
func (a Absent) Effects() standing.Effects {
	s := standing.Of(a.Status, a.Empty)
	if a.idleSidecar {
		return s.EffectsOfIdleSidecar()
	}
	return s.Effects(a.Sidecar)
}

// goesBy reports whether the admin API calls the node so. It uses the id if nodes share both name and address.
func (a Absent) goesBy(name string) bool { return name == a.Name || name == a.id }

// Harmless reports whether commands succeed without the node: it was stopped, or is a sidecar that was last seen empty.
func (a Absent) Harmless() bool { return !a.Effects().Has(standing.FailsCounts) }

// Error says which node is missing, and since when.
func (a Absent) Error() string {
	since := cli.Brief(time.Duration(a.ForMs) * time.Millisecond)
	switch a.Status {
	case "left":
		return fmt.Sprintf("node %s was stopped %s ago", a.Name, since)
	case "dead":
		return fmt.Sprintf("node %s has been dead for %s", a.Name, since)
	}
	return fmt.Sprintf("node %s is not in touch with the mesh", a.Name)
}

// releaseTimeout limits how long Releases waits for a node that cannot be reached from here.
const releaseTimeout = time.Second

// Releases returns the release of nsqmesh of each member that answers soon, by its id.
func (c *Cluster) Releases(ctx context.Context, members []api.Member) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	var mu sync.Mutex
	all := map[string]string{}
	InParallel(len(members), func(i int) error {
		var vitals api.Vitals
		if m := &members[i]; m.Present() && HTTPOf(m) != "" && c.API.Get(nodehttp.ForNode(ctx, m.ID), HTTPOf(m), "/vitals", nil, &vitals) == nil {
			mu.Lock()
			defer mu.Unlock()
			all[m.ID] = vitals.Product
		}
		return nil
	})
	return all
}
