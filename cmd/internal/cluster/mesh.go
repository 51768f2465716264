package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// Report is the answer of /mesh.
type Report struct {
	api.Mesh
	Raw json.RawMessage // the whole answer
}

// Check and CheckStrictly are those of admin.MeshCheck.
func (r *Report) Check(expect int) error { return admin.MeshCheck{Mesh: &r.Mesh}.Check(expect) }

func (r *Report) CheckStrictly(expect int) error {
	return admin.MeshCheck{Mesh: &r.Mesh}.CheckStrictly(expect)
}

// Print writes the members and whether all is well. releases is the result of Cluster.Releases.
func (r *Report) Print(std cli.Stdio, releases map[string]string) {
	p := cli.NewPaint(std.Out, std.Environ)
	t := &cli.Table{Head: []string{"NAME", "STATUS", "FOR", "CLIENTS", "GOSSIP", "ZONE", " RTT", " ENTRIES", "AGREES", "RELEASE", "NOTE"}}
	for i := range r.Members {
		m := &r.Members[i]
		t.Add(label(m), status(m, p), cli.Brief(time.Duration(m.StatusForMs)*time.Millisecond), joinPort(m.BroadcastAddress, m.TCPPort),
			m.Address, m.Zone, roundTrip(m), m.RegistryEntries, agrees(m, p), releases[m.ID], note(m))
	}
	t.Print(std.Out, p)
	verdict := p.Good("all of them know the same topics")
	if err := r.Check(0); err != nil {
		verdict = p.Bad(err.Error())
	}
	alive, _ := admin.MeshCheck{Mesh: &r.Mesh}.Alive()
	fmt.Fprintf(std.Out, "\n%s, %d alive: %s\n", cli.Plural(int64(len(r.Members)), "member"), alive, verdict)
	for _, w := range r.Weaknesses { // they do not fail the check, on which scripts wait while they secure one node after another
		fmt.Fprintf(std.Out, "%s %s\n", p.Warn("warning:"), safetext.OneLine(w.Text+". "+w.Next))
	}
}

func label(m *api.Member) string { return cmp.Or(m.Name, m.ID) }

func status(m *api.Member, p cli.Paint) string {
	switch m.Status {
	case "alive":
		return p.Good(m.Status)
	case "left":
		return m.Status
	case "suspect":
		return p.Warn(m.Status)
	}
	return p.Bad(m.Status)
}

func agrees(m *api.Member, p cli.Paint) string {
	switch {
	case m.Agrees == nil:
		return ""
	case *m.Agrees:
		return p.Good("yes")
	}
	return p.Warn("no")
}

func roundTrip(m *api.Member) string {
	if m.RoundTripMs == 0 {
		return ""
	}
	return fmt.Sprintf("%.1fms", m.RoundTripMs)
}

// note returns the NOTE column of a member's row.
func note(m *api.Member) string {
	if m.Sidecar {
		return strings.TrimSuffix("sidecar; "+condition(m), "; ")
	}
	return condition(m)
}

// condition returns the most important remark on a member for the table of members, or "".
func condition(m *api.Member) string {
	switch {
	case m.Outdated:
		return "refused: its release is too old"
	case m.Error != "":
		return m.Error
	case m.Stopping:
		return "stopping"
	case m.Self:
		return "the node that was asked"
	case m.ClockAheadMs != 0:
		return "its clock differs by " + cli.Brief((time.Duration(m.ClockAheadMs) * time.Millisecond).Abs())
	case m.Empty:
		return "holds nothing"
	case m.Draining:
		return "draining"
	}
	return ""
}

// Mesh returns the mesh as the first responding node sees it. It also remembers the members' gossip hosts, which are
// dialled if their client addresses are unreachable.
func (c *Cluster) Mesh(ctx context.Context) (*Report, error) { return c.report(ctx, nil) }

// withoutComparing is the query of /mesh that asks no other member.
var withoutComparing = url.Values{"compare": {"false"}}

func (c *Cluster) report(ctx context.Context, query url.Values) (*Report, error) {
	report := new(Report)
	if err := c.Get(ctx, "/mesh", query, &report.Raw); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(report.Raw, report); err != nil {
		return nil, fmt.Errorf("decode the answer of /mesh: %w", err)
	}
	c.API.addMesh(&report.Mesh)
	return report, nil
}

// Member is a member of the mesh that a tool acts on.
type Member struct {
	ID, Name, Status string
	HTTP             string // address of its nsqd's API

	tcp string
}

// Names returns the names of all members.
func (r *Report) Names() []string {
	return cli.Map(r.Members, func(m api.Member) string { return label(&m) })
}

// ErrSeveralNodes means that live members share a name or an address.
var ErrSeveralNodes = errors.New("means several nodes")

// Find returns the member with a name, an id or an address for clients. Several live ones are an error.
func (r *Report) Find(word string) (Member, error) {
	var live, down []Member
	for i := range r.Members {
		m := &r.Members[i]
		found := Member{m.ID, label(m), m.Status, HTTPOf(m), joinPort(m.BroadcastAddress, m.TCPPort)}
		switch {
		case word == "" || !slices.Contains([]string{m.Name, m.ID, found.HTTP, found.tcp}, word):
		case m.Present():
			live = append(live, found)
		default:
			down = append(down, found)
		}
	}
	if len(live) > 1 {
		ids := cli.Map(live, func(m Member) string { return m.ID + " (" + m.Name + " at " + m.HTTP + ")" })
		return Member{}, fmt.Errorf("%s %w: name one of %s", word, ErrSeveralNodes, strings.Join(ids, ", "))
	}
	if all := slices.Concat(live, down); len(all) > 0 {
		return all[0], nil
	}
	if len(r.Members) == 0 {
		return Member{}, fmt.Errorf("no node %s: the node that was asked has no mesh", word)
	}
	return Member{}, cli.NotFound("no node %s in the mesh (there are %s)", word, strings.Join(r.Names(), ", "))
}
