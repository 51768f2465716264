package pages

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

type overview struct {
	*admin.Overview

	// detail has the deepest channels and the busiest topics.
	detail

	Groups []alertGroup

	// Remedy returns the button for an alert's next step, or nil.
	Remedy func(admin.Alert) *link

	// Events holds the latest ones of the last hour.
	Events []event

	// First is the node to which the page suggests publishing a first message. It is nil once there
	// are topics.
	First *admin.NodeRow
}

// overview shows the start page. It does not list missing nodes, because the alerts name them.
func (p *Pages) overview(v *visit) error {
	o := v.mesh.Overview()
	v.addUncounted("", "")
	topics := countTile("Topics", o.Topics)
	if o.Channels > 0 {
		topics.Note = plural(o.Channels, "channel")
	}
	body := overview{Overview: o, Groups: p.alerts(o.Alerts), detail: p.detail(v, admin.Of{}, o.Counts, countTile("Consumers", o.Clients),
		topics, tile{Name: "Nodes", Value: formatCount(o.Answering), Note: "of " + formatCount(o.Totals.Nodes)})}
	body.Remedy = func(a admin.Alert) *link { return p.remedy(v, a) }
	body.Channels.Rows = p.addSparklines(v, mapSlice(pointers(o.Deepest), p.channelRow))
	body.Topics.Rows = p.addSparklines(v, mapSlice(pointers(o.Busiest), p.topicRow))
	body.Nodes = table{list: v.unsorted(), Caption: "Nodes", Members: p.members(v, p.worstNodes(o.NodeRows))}
	if log, err := p.Admin.Audit(v.ctx()); err == nil {
		for _, e := range foldRollouts(log.Latest()) {
			if len(body.Events) < overviewEvents && time.Since(e.When) < time.Hour {
				body.Events = append(body.Events, eventRow(e))
			}
		}
	}
	for i := range o.NodeRows {
		if n := &o.NodeRows[i]; o.Totals.Topics == 0 && !v.SeesOnlySome() && len(v.mesh.Missing) == 0 && n.Self && n.Address != "" {
			body.First = n // an empty mesh shows how to publish a first message to this node
		}
	}
	v.Title = "Overview"
	v.JSON = "/api/v1/overview"
	v.Body = body
	return nil
}

// Limits for the nodes, alerts and events on the overview. The worst nodes and alerts come first.
const (
	overviewNodes  = 12
	overviewAlerts = 10
	overviewEvents = 6
)

// worstNodes returns the nodes for the overview. If not all fit, the unhealthy ones come first.
func (p *Pages) worstNodes(nodes []admin.NodeRow) []*admin.NodeRow {
	if len(nodes) <= overviewNodes {
		return pointers(nodes)
	}
	unhealthy := slices.DeleteFunc(pointers(nodes), func(n *admin.NodeRow) bool { return p.nodeTags(n)[0].Class == "good" })
	healthy := slices.DeleteFunc(pointers(nodes), func(n *admin.NodeRow) bool { return slices.Contains(unhealthy, n) })
	return append(unhealthy, healthy...)[:overviewNodes]
}

// alertGroup is the alerts of one kind.
type alertGroup struct {
	Class, Label string
	Alerts       []admin.Alert

	// More counts the alerts that are not shown.
	More int

	// Link leads to a list with their subjects. It is empty if More is 0.
	Link string
}

// alerts groups alerts by kind. Each group shows at least one alert, and the first groups more, up to overviewAlerts in all.
func (p *Pages) alerts(all []admin.Alert) (groups []alertGroup) {
	byKind := map[string][]admin.Alert{}
	var kinds []string
	for _, a := range all {
		if byKind[a.Kind] == nil {
			kinds = append(kinds, a.Kind)
		}
		byKind[a.Kind] = append(byKind[a.Kind], a)
	}
	spare := overviewAlerts - len(kinds)
	for _, kind := range kinds {
		list := byKind[kind]
		n := min(len(list), 1+max(spare, 0))
		spare -= n - 1
		g := alertGroup{Class: "warn", Label: admin.AlertLabel(kind)}
		if list[0].Grave {
			g.Class = "bad"
		}
		g.Alerts = list[:n]
		g.More = len(list) - n
		if g.More > 0 {
			g.Link = p.listOfSimilar(list[n])
		}
		groups = append(groups, g)
	}
	return groups
}

// listOfSimilar returns the URL of the list that has the subjects of such alerts.
func (p *Pages) listOfSimilar(a admin.Alert) string {
	switch {
	case a.Channel != "":
		return p.BasePath + "/channels" + admin.Query("stuck", a.Kind)
	case a.Topic != "":
		return p.BasePath + "/topics"
	}
	return p.BasePath + "/nodes?sort=status"
}

// remedy returns the button for the next step of an alert, or nil if the pages have none for this user. An action leads
// to its confirmation. No button deletes, because an alert cannot know that nobody needs the messages.
func (p *Pages) remedy(v *visit, a admin.Alert) *link {
	of := cmp.Or(a.Channel, a.Topic, a.Node)
	action := func(label string, kind admin.Kind) *link {
		if !v.MayOn(kind, a.Topic, a.Channel) {
			return nil
		}
		return &link{Label: label, Of: of, Path: p.actionLink(kind, "topic", a.Topic, "channel", a.Channel, "node", a.Node)}
	}
	page := func(label, path string, query ...string) *link {
		return &link{Label: label, Of: of, Path: p.BasePath + path + admin.Query(query...)}
	}
	switch {
	case a.Kind == admin.Paused && a.Channel == "":
		return action("Unpause", admin.UnpauseTopic)
	case a.Kind == admin.Paused:
		return action("Unpause", admin.UnpauseChannel)
	case a.Kind == "drain":
		return action("Drain again", admin.DrainNode)
	case a.Kind == "node", a.Kind == "replicas", a.Kind == admin.NoHome:
		return page("View the risk", "/risk")
	case a.Kind == "disk", a.Refuses == api.RefusedDiskFull:
		return page("View disk use", "/disk")
	case a.Kind == admin.Throttled, a.Kind == admin.Losing, a.Kind == "filter", a.Kind == admin.ShortWindow, a.Refuses == api.RefusedFull:
		if seesAllTopics := v.User.Sees(""); seesAllTopics {
			return page("View policies", "/policies")
		}
	case !v.MayConsume(a.Topic, a.Channel): // the remaining buttons show messages
	case a.Kind == admin.Failing:
		return &link{Label: "View errors", Of: of, Path: p.channelLink(a.Topic, a.Channel) + "#errors"}
	case a.Kind == admin.DeadLetters:
		return page("View and send back", "/messages", "state", "dead", "topic", a.Topic)
	case a.Kind == admin.Unfinished, a.Kind == admin.BusyKeys, a.Kind == admin.NoConsumer:
		return page("View messages", "/messages", "topic", a.Topic, "channel", a.Channel)
	}
	return nil
}
