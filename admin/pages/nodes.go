package pages

import (
	"cmp"
	"slices"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

func (p *Pages) nodes(v *visit) error {
	v.addCoverage(v.mesh.Coverage)
	l := v.list("name")
	v.Title, v.JSON = "Nodes", "/api/v1/nodes"
	v.Body = table{list: l, Caption: "Nodes", Noun: "node", Members: p.members(v, arrange(l, v.mesh.Nodes, admin.NodeColumns)), All: len(v.mesh.Nodes)}
	return nil
}

// members returns table rows for nodes, with the last hour's history.
func (p *Pages) members(v *visit, nodes []*admin.NodeRow) []member {
	of := mapSlice(nodes, func(n *admin.NodeRow) admin.Of { return admin.Of{Node: n.Name} })
	rows := make([]member, len(nodes))
	for i, s := range p.history(v, admin.Hour, of...) {
		rows[i] = member{nodes[i], sparklines{s.Depth, s.In}}
	}
	return rows
}

// nodeTags returns a node's badges. The first is always its state.
func (p *Pages) nodeTags(n *admin.NodeRow) (tags []tag) {
	switch {
	case n.Standing().IsStopped():
		tags = append(tags, tag{"left", "", "it was stopped " + formatMs(n.StatusFor) + " ago"})
	case n.Standing() == standing.Lost:
		tags = append(tags, tag{n.Status, "bad", n.Why})
	case n.IsJoining():
		tags = append(tags, tag{"joining", "warn", n.Why})
	case !n.Answers:
		tags = append(tags, tag{"no answer", "bad", n.Why})
	case n.Stopping:
		tags = append(tags, tag{"stopping", "warn", "it waits for its running jobs, and takes no new work"})
	case n.Status == "suspect":
		tags = append(tags, tag{"suspect", "warn", "it has missed recent probes of other nodes"})
	case n.Health != "" && n.Health != "OK":
		tags = append(tags, tag{"unhealthy", "bad", n.Health})
	default:
		tags = append(tags, tag{"up", "good", ""})
	}
	if n.Vitals != nil && n.Vitals.Drain != nil {
		tags = append(tags, drainTag(n.Vitals.Drain))
	} else if n.Draining && !n.Stopping {
		tags = append(tags, tag{"draining", "warn", "mesh-aware publishers use other nodes"})
	}
	if n.Sidecar {
		tags = append(tags, tag{"sidecar", "", "it gets no replica, home or vote"})
	}
	if n.Stock && p.InNode() { // an nsqadmin treats every node as stock
		tags = append(tags, tag{"stock nsqd", "", "registered with a member of the mesh"})
	}
	if n.OutOfDate {
		tags = append(tags, tag{"older version", "warn", "another node has a newer version than " + n.Version})
	}
	if len(n.Tombstoned) > 0 {
		tags = append(tags, tag{"tombstoned", "warn", "hidden from lookups of " + joinNames(n.Tombstoned)})
	}
	return tags
}

func drainTag(d *api.Drain) tag {
	switch d.State {
	case "drained":
		return tag{"drained", "good", "no messages remain, and the node forwards publishes to others"}
	case "failed":
		return tag{"drain failed", "bad", cmp.Or(d.Error, "no other node accepts the remaining messages")}
	}
	return tag{"draining, " + formatCount(d.Left()) + " remaining", "warn", plural(d.Moved, "message") + " moved to other nodes"}
}

type node struct {
	*admin.NodeDetail
	detail
}

// node shows one node. It omits the usual notice of missing nodes, because the page shows whether the node answers.
func (p *Pages) node(v *visit) error {
	n, err := p.Admin.Node(v.ctx(), v.pathName("node"))
	if err != nil {
		return err
	}
	body := node{n, p.detail(v, admin.Of{Node: n.Name}, n.Counts, countTile("Topics", len(n.TopicRows)),
		countTile("Channels", len(n.ChannelRows)), countTile("Consumers", n.Counts.Clients))}
	body.Topics = p.topicsOn(v, n)
	body.Channels = p.channelsOn(v, n)
	body.Clients = p.connectionsOf(v, n)
	if v.May(admin.DrainNode) {
		body.Bar = p.nodeBar(n)
	}
	v.Title = n.Name
	v.JSON = jsonOf("/api/v1/nodes", n.Name)
	v.Body = body
	return nil
}

// nodeBar returns the action links for a node.
func (p *Pages) nodeBar(n *admin.NodeDetail) (bar []link) {
	switch {
	case n.Stock:
	case n.Standing() != standing.Up:
		bar = append(bar, link{Label: "Forget", Path: p.actionLink(admin.ForgetNode, "node", n.Name), Danger: true})
	case !n.Answers:
	case n.Vitals != nil && n.Vitals.Drain != nil:
		bar = append(bar, link{Label: "Cancel the drain", Path: p.actionLink(admin.CancelDrain, "node", n.Name)})
	default:
		bar = append(bar, link{Label: "Drain", Path: p.actionLink(admin.DrainNode, "node", n.Name)})
	}
	return append(bar, link{Label: "Drain status", Path: p.nodeLink(n.Name) + "/drain"})
}

const oneNode = 1

// topicOn returns the table row of a topic with the numbers of a single node.
func (p *Pages) topicOn(n *admin.NodeDetail, t *admin.TopicRow) row {
	r := p.topicRow(t)
	r.Of.Node, r.Tags = n.Name, pausedTag(t.Paused, oneNode)
	return r
}

// channelOn returns the table row of a channel with the numbers of a single node.
func (p *Pages) channelOn(n *admin.NodeDetail, c *admin.ChannelRow) row {
	r := p.channelRow(c)
	r.Of.Node, r.Tags = n.Name, stuckTags(c, oneNode)
	return r
}

// topicsOn returns a node's topics, sorted and paged by the URL. Its channels and connections use the same parameters.
func (p *Pages) topicsOn(v *visit, n *admin.NodeDetail) table {
	l := v.list("name")
	rows := mapSlice(arrange(l, n.TopicRows, admin.TopicColumns), func(t *admin.TopicRow) row {
		r := p.topicOn(n, t)
		r.Actions = p.tombstoneLinks(t.Name, n.Name, slices.Contains(n.Tombstoned, t.Name))
		return r
	})
	return table{list: l, Caption: "Topics on " + n.Name, Noun: "topic", Rows: p.addSparklines(v, rows),
		Safety: true, Actions: v.May(admin.Tombstone), Empty: "None."}
}

func (p *Pages) channelsOn(v *visit, n *admin.NodeDetail) table {
	l := v.list("name")
	rows := mapSlice(arrange(l, n.ChannelRows, admin.ChannelColumns), func(c *admin.ChannelRow) row { return p.channelOn(n, c) })
	return table{list: l, Caption: "Channels on " + n.Name, Noun: "channel", Rows: p.addSparklines(v, rows), Empty: "None."}
}

func (p *Pages) connectionsOf(v *visit, n *admin.NodeDetail) table {
	l := v.list("channel")
	rows := p.clients(v, arrange(l, n.ClientRows, admin.ClientColumns))
	return table{list: l, Caption: "Connections to " + n.Name, Clients: rows, ShowChannel: true, Actions: v.May(admin.Disconnect), Empty: "None."}
}

type drain struct {
	*admin.NodeDetail

	// detail has in Channels the queues that still hold messages, including topics' own.
	detail

	// Drain is nil unless the node is draining.
	Drain *api.Drain
}

// drain shows the remaining messages of a node and whether it can be stopped.
func (p *Pages) drain(v *visit) error {
	n, err := p.Admin.Node(v.ctx(), v.pathName("node"))
	if err != nil {
		return err
	}
	body := drain{NodeDetail: n, detail: p.detail(v, admin.Of{Node: n.Name}, n.Counts)}
	if n.Vitals != nil {
		body.Drain = n.Vitals.Drain
	}
	var rows []row
	for i := range n.TopicRows {
		if topic := &n.TopicRows[i]; topic.TopicDepth > 0 {
			r := p.topicOn(n, topic)
			r.Depth, r.Note = topic.TopicDepth, "in the topic itself"
			rows = append(rows, r)
		}
	}
	for i := range n.ChannelRows {
		if c := &n.ChannelRows[i]; c.Held() > 0 {
			rows = append(rows, p.channelOn(n, c))
		}
	}
	body.Channels = table{list: v.unsorted(), Caption: "Channels with messages", Noun: "channel", Rows: p.addSparklines(v, rows),
		Empty: "No messages remain."}
	v.Title = "Drain " + n.Name
	v.JSON = jsonOf("/api/v1/nodes", n.Name)
	v.Body = body
	return nil
}
