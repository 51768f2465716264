package pages

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
)

type overview struct {
	*admin.Overview
	detail // with the deepest channels and the busiest topics
	Groups []alertGroup
	Events []event        // of the last hour
	First  *admin.NodeRow // of an empty mesh: where to publish the first message
}

// overview shows the start page. It does not list missing nodes, because the alerts name them.
func (p *Pages) overview(v *visit) error {
	o := v.mesh.Overview()
	body := overview{Overview: o, Groups: p.alerts(o.Alerts), detail: p.detail(v, admin.Of{}, o.Counts, countTile("Consumers", o.Clients),
		countTile("Topics", o.Topics), tile{Name: "Nodes", Value: formatCount(o.Answering), Note: "of " + formatCount(o.Totals.Nodes)})}
	if o.Channels > 0 {
		body.Tiles[5].Note = plural(o.Channels, "channel")
	}
	body.Channels.Rows = p.addSparklines(v, convert(pointers(o.Deepest), p.channelRow))
	body.Topics.Rows = p.addSparklines(v, convert(pointers(o.Busiest), p.topicRow))
	body.Nodes = table{list: unsorted, Caption: "Nodes", Members: p.members(v, worstNodes(o.NodeRows))}
	if log, err := p.Admin.Audit(v.ctx()); err == nil {
		for _, e := range foldRollouts(log.Latest()) {
			if len(body.Events) < overviewEvents && time.Since(e.When) < time.Hour {
				body.Events = append(body.Events, eventRow(e))
			}
		}
	}
	for i := range o.NodeRows {
		if n := &o.NodeRows[i]; o.Totals.Topics == 0 && n.Self && n.Address != "" {
			body.First = n
		}
	}
	v.Title, v.JSON, v.Body = "Overview", "/api/v1/overview", body
	return nil
}

// Limits for the nodes, alerts and events on the overview. The worst nodes and alerts come first.
const (
	overviewNodes  = 12
	overviewAlerts = 10
	overviewEvents = 6
)

func worstNodes(nodes []admin.NodeRow) []*admin.NodeRow {
	list := pointers(nodes)
	if len(list) <= overviewNodes {
		return list
	}
	well := func(n *admin.NodeRow) int {
		if nodeTags(n)[0].Class == "good" {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(list, func(a, b *admin.NodeRow) int { return well(a) - well(b) })
	return list[:overviewNodes]
}

// alertGroup is the alerts of one kind.
type alertGroup struct {
	Class, Label string
	Alerts       []admin.Alert
	More         int // that are not shown
	Link         string
}

// alerts groups alerts by kind and shows the first of each. Every group has at least one, and gets more while there is room.
func (p *Pages) alerts(all []admin.Alert) (groups []alertGroup) {
	byKind := map[string][]admin.Alert{}
	var kinds []string
	for _, a := range all {
		if byKind[a.Kind] == nil {
			kinds = append(kinds, a.Kind)
		}
		byKind[a.Kind] = append(byKind[a.Kind], a)
	}
	room := overviewAlerts - len(kinds)
	for _, kind := range kinds {
		list := byKind[kind]
		n := min(len(list), 1+max(room, 0))
		room -= n - 1
		g := alertGroup{Class: "warn", Label: admin.AlertLabel(kind)}
		if list[0].Grave {
			g.Class = "bad"
		}
		if g.Alerts, g.More = list[:n], len(list)-n; g.More > 0 {
			g.Link = p.BasePath + "/channels" + admin.Query("stuck", kind)
			if list[0].Node != "" {
				g.Link = p.BasePath + "/nodes?sort=status"
			}
		}
		groups = append(groups, g)
	}
	return groups
}
