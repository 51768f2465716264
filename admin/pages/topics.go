package pages

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// topics shows the list of all topics.
func (p *Pages) topics(v *visit) error {
	v.addCoverage(v.mesh.Coverage)
	l := v.list("name")
	t := table{list: l, Caption: "Topics", Noun: "topic",
		Rows: p.addSparklines(v, mapSlice(arrange(l, v.mesh.Topics, admin.TopicColumns), p.topicRow)), Nodes: true, Safety: true,
		All: len(v.mesh.Topics), Empty: "No topics yet. Publishing to a name creates the topic."}
	if v.May(admin.CreateTopic) {
		t.Bar = []link{{Label: "Create a topic or channel", Path: p.actionLink(admin.CreateTopic)}}
	}
	v.Title = "Topics"
	v.JSON = "/api/v1/topics"
	v.Body = t
	return nil
}

// channels shows all channels or, with ?stuck=, those with one kind of alert or with any.
func (p *Pages) channels(v *visit) error {
	v.addCoverage(v.mesh.Coverage)
	all := v.mesh.KnownChannels()
	l := v.list("depth")
	stuck := v.param("stuck")
	rows := all
	if stuck != "" {
		rows = slices.DeleteFunc(slices.Clone(rows), func(c admin.ChannelRow) bool { return c.Stuck == "" || (stuck != "any" && c.Stuck != stuck) })
	}
	kinds := []string{"", "all channels", "any", "all that need attention"}
	for _, kind := range admin.StuckKinds {
		kinds = append(kinds, kind, admin.AlertLabel(kind))
	}
	v.Title, v.JSON = "Channels", "/api/v1/channels"
	v.Body = table{list: l, Caption: "Channels", Noun: "channel",
		Rows: p.addSparklines(v, mapSlice(arrange(l, rows, admin.ChannelColumns), p.channelRow)),
		All:  len(all), Kinds: choices(stuck, kinds...), Empty: "No channels yet. A consumer creates one when it subscribes."}
	return nil
}

// addSparklines adds the last hour's history to rows.
func (p *Pages) addSparklines(v *visit, rows []row) []row {
	for i, s := range p.history(v, admin.Hour, mapSlice(rows, func(r row) admin.Of { return r.Of })...) {
		rows[i].DepthSpark, rows[i].RateSpark = s.Depth, s.In
		if s.Channel != "" {
			rows[i].RateSpark = s.Out
		}
	}
	return rows
}

func mapSlice[A, B any](all []A, to func(A) B) []B {
	rows := make([]B, len(all))
	for i, one := range all {
		rows[i] = to(one)
	}
	return rows
}

func pointers[T any](all []T) []*T {
	list := make([]*T, len(all))
	for i := range all {
		list[i] = &all[i]
	}
	return list
}

// detail holds the parts of a topic, channel or node page. Unused parts are empty.
type detail struct {
	Tags []tag

	// Bar holds the buttons beside the page's heading.
	Bar []link

	Tiles []tile

	// Minor is a line of figures in small print below Tiles.
	Minor []tile

	Graphs                           graphs
	Topics, Channels, Nodes, Clients table
}

// detail returns the tiles and graphs for the mesh or a node.
func (p *Pages) detail(v *visit, of admin.Of, c admin.Counts, more ...tile) detail {
	g, s := p.graphs(v, of)
	t := trafficTiles(c, s)
	if results := v.mesh.Totals.Results; results > 0 && of == (admin.Of{}) {
		t.depth.Note = "not counting " + plural(results, "result")
	}
	if letters := v.mesh.DeadLetterDepth(); letters > 0 && of == (admin.Of{}) {
		t.depth.Note = "including " + plural(letters, "dead letter")
	}
	return detail{Graphs: g, Tiles: append([]tile{t.in, t.out, t.depth, t.inFlight}, more...)}
}

const shownPublishers = 50

type topic struct {
	*admin.TopicDetail
	detail
	Entries []entryRow

	// Awaited says what will create a topic that policies name but that does not exist. The rest is then empty.
	Awaited string
}

// topic shows one topic with its channels, publishers and nodes.
func (p *Pages) topic(v *visit) error {
	name := v.pathName("topic")
	t, err := p.Admin.Topic(v.ctx(), name)
	if _, missing := admin.NotFound(err); missing && (v.mesh.IsDeadLetterTopic(name) || v.mesh.HasPolicyFor(name)) {
		p.awaitedTopic(v, name)
		return nil
	} else if err != nil {
		return err
	}
	publishers := p.Admin.Publishers(v.ctx(), v.mesh, &t.TopicRow)
	v.addCoverage(t.And(publishers.Coverage))
	of := admin.Of{Topic: name}
	g, series := p.graphs(v, of)
	tiles := trafficTiles(t.Counts, series)
	if len(t.ChannelRows) > 1 {
		tiles.out.Note = "of " + plural(len(t.ChannelRows), "channel")
	}
	if t.TopicDepth > 0 {
		tiles.depth.Note = formatCount(t.TopicDepth) + " in the topic itself"
	}
	if v.mesh.IsDeadLetterTopic(name) {
		tiles.depth.Note = "dead letters"
	}
	body := topic{t, detail{Graphs: g, Tiles: tiles.ofQueue(&t.Queue), Minor: append(p.minorTiles(v, of, t.Counts), duplicateTiles(t)...)}, p.entryRows(v, t), ""}
	if t.TopicDepth > 0 && t.Deferred == 0 && v.HasNode && !v.mesh.IsDeadLetterTopic(name) && !t.KeepsResults() {
		body.Tiles[len(body.Tiles)-1].Note = "in channels; the topic itself counts its own in the depth"
	}
	body.Tiles = append(body.Tiles, tickTiles(v, t.Schedule)...)
	body.Tags = append(safetyTags(t.Safety), topicTags(&t.TopicRow)...)
	body.Channels = p.channelsOf(v, t)
	body.Nodes = p.nodeTable(v, of, t.OnNodes, row{Counts: t.Counts, Latency: t.Latency, Channels: t.TopicRow.Channels})
	busiest := publishers.Clients[:min(len(publishers.Clients), shownPublishers)]
	body.Clients = table{list: v.unsorted(), Clients: p.clients(v, pointers(busiest)), All: len(publishers.Clients)}
	body.Minor = slices.Concat([]tile{countTile("Backlog", t.Backlog)}, body.Minor, takenBackTiles(&t.Queue), jobIDTiles(t))
	body.Bar = p.actionBar(v, name, "", &t.Queue)
	v.Title = name
	v.JSON = jsonOf("/api/v1/topics", name)
	v.Body = body
	return nil
}

// awaitedTopic shows a topic to which the links of policies lead before it exists.
func (p *Pages) awaitedTopic(v *visit, name string) {
	v.addCoverage(v.mesh.Coverage)
	body := topic{TopicDetail: &admin.TopicDetail{TopicRow: admin.TopicRow{Name: name}}, Awaited: "The first dead letter creates it."}
	if !v.mesh.IsDeadLetterTopic(name) {
		body.Awaited = "A policy names it, and the first message or consumer creates it."
		if v.MayOn(admin.CreateTopic, name, "") {
			body.Bar = []link{{Label: "Create it", Path: p.actionLink(admin.CreateTopic, "topic", name)}}
		}
	}
	v.Title, v.JSON, v.Body = name, "/api/v1/topics", body
}

// replayChoice is the page that asks which channel of a topic to replay.
type replayChoice struct {
	Topic    string
	Channels []link
}

// chooseReplay leads to the replay of a topic's only channel, or asks for one.
func (p *Pages) chooseReplay(v *visit) error {
	body := replayChoice{Topic: v.param("topic")}
	for _, channel := range p.replayableChannels(v, body.Topic, "") {
		path := p.actionLink(admin.Replay, "topic", body.Topic, "channel", channel, "back", p.channelLink(body.Topic, channel))
		body.Channels = append(body.Channels, link{Label: channel, Path: path})
	}
	if len(body.Channels) == 1 {
		return redirect(body.Channels[0].Path)
	}
	v.Title, v.Body = "Replay "+body.Topic, body
	return nil
}

// channelsOf returns the table of a topic's channels, including those that are only registered and on no node yet.
func (p *Pages) channelsOf(v *visit, t *admin.TopicDetail) table {
	l, all := v.list("name"), slices.Clone(t.ChannelRows)
	for _, name := range t.KnownOnly {
		all = append(all, admin.ChannelRow{Topic: t.Name, Name: name})
	}
	l.per, l.Query = len(all)+1, "" // all channels go on one page
	rows := mapSlice(arrange(l, all, admin.ChannelColumns), func(c *admin.ChannelRow) row {
		r := p.channelRow(c)
		r.Name = c.Name
		return r
	})
	empty := "No channels yet: messages wait in the topic until a consumer subscribes."
	if v.mesh.IsDeadLetterTopic(t.Name) {
		empty = "No channels: the topic itself keeps the dead letters."
	} else if t.KeepsResults() {
		empty = "No channels: the topic itself keeps the results, for find to read. A consumer would erase them."
	}
	return table{list: l, Caption: "Channels of " + t.Name, Noun: "channel", Rows: p.addSparklines(v, rows), Empty: empty}
}

// nodeTable returns the table of the nodes that have a topic or channel, with a row of totals.
func (p *Pages) nodeTable(v *visit, of admin.Of, nodes []admin.OnNode, total row) table {
	rows := mapSlice(pointers(nodes), func(o *admin.OnNode) row {
		r := p.onNode(of, o)
		r.Actions = p.tombstoneLinks(of.Topic, o.Node, o.Tombstoned)
		return r
	})
	return table{list: v.unsorted(), Caption: "Nodes that have " + cmp.Or(of.Channel, of.Topic), Noun: "node",
		Rows: p.addSparklines(v, rows), Total: &total,
		Actions: of.Channel == "" && v.MayOn(admin.Tombstone, of.Topic, ""), Zones: localityBar(total.Zones) != "", Empty: "None."}
}

type channel struct {
	*admin.ChannelDetail
	detail
	KeyRows   []keyRow
	ErrorRows []errorRow
}

// Relays reports whether the channel's messages were relayed to consumers on other nodes.
func (c channel) Relays() bool {
	return slices.ContainsFunc(c.OnNodes, func(o admin.OnNode) bool {
		return slices.ContainsFunc(o.Relayed, func(r api.Relayed) bool { return r.Sent > 0 })
	})
}

// channel shows one channel with its errors, keys, nodes and consumers.
func (p *Pages) channel(v *visit) error {
	topic := v.pathName("topic")
	name := v.pathName("channel")
	c, err := p.Admin.Channel(v.ctx(), topic, name)
	if err != nil {
		return err
	}
	v.addCoverage(c.Coverage)
	of := admin.Of{Topic: topic, Channel: name}
	g, series := p.graphs(v, of)
	tiles := trafficTiles(c.Counts, series)
	if v.mesh.IsDeadLetterTopic(topic) {
		tiles.depth.Note = "dead letters"
	}
	if c.ClearsInMs > 0 {
		tiles.depth.Note = strings.TrimPrefix(tiles.depth.Note+", clears in about "+formatMs(c.ClearsInMs), ", ")
	}
	body := channel{c, detail{Graphs: g, Tiles: tiles.ofQueue(&c.Queue)}, p.keyRows(v, c), p.errorRows(v, c)}
	body.Minor = append(p.minorTiles(v, of, c.Counts), countTile("Requeued", c.Requeues), countTile("Timed out", c.Timeouts))
	if c.OldestJobMs > 0 {
		body.Minor = append(body.Minor, tile{Name: "Oldest job", Value: formatMs(c.OldestJobMs), Note: "in flight"})
	}
	if c.Postponed > 0 {
		body.Minor = append(body.Minor, countTile("Postponed", c.Postponed))
	}
	body.Minor = append(body.Minor, takenBackTiles(&c.Queue)...)
	body.Tags = append(safetyTags(c.Safety), channelTags(&c.ChannelRow)...)
	body.Nodes = p.nodeTable(v, of, c.OnNodes, row{Counts: c.Counts, Latency: c.Latency, Zones: c.Zones, OldestMs: c.OldestMs})
	body.Clients = table{list: v.unsorted(), Caption: "Consumers of the channel", Clients: p.clients(v, pointers(c.ClientRows)),
		Actions: v.May(admin.Disconnect), Empty: "No consumers are connected."}
	body.Bar = p.actionBar(v, topic, name, &c.Queue)
	v.Title, v.Body = topic+" / "+name, body
	v.JSON = jsonOf("/api/v1/topics", topic, "channels", name)
	return nil
}

type lookup struct {
	*admin.LookupView

	// Topic is the one that the user has asked for, or empty.
	Topic string

	// Answer is nil unless that topic exists.
	Answer *admin.TopicDetail

	Producers []producer
}

// producer is a node that consumers of the topic connect to, unless it is hidden.
type producer struct {
	admin.NodeRow
	Hidden bool
}

// lookup shows the page about lookups and, for ?topic=, the nodes that have that topic and whether they are tombstoned.
func (p *Pages) lookup(v *visit) error {
	all, err := p.Admin.Lookup(v.ctx())
	if err != nil {
		return err
	}
	v.addCoverage(all.Coverage)
	body := &lookup{LookupView: all, Topic: strings.TrimSpace(v.param("topic"))}
	v.Title = "Lookup"
	v.JSON = "/api/v1/lookup"
	v.Body = body
	if body.Topic == "" {
		return nil
	}
	body.Answer, err = p.Admin.Topic(v.ctx(), body.Topic)
	if _, missing := admin.NotFound(err); missing {
		return nil
	}
	for _, n := range v.mesh.Nodes {
		if err == nil && slices.Contains(body.Answer.Nodes, n.Name) {
			body.Producers = append(body.Producers, producer{n, slices.Contains(n.Tombstoned, body.Topic)})
		}
	}
	return err
}

type counter struct {
	*admin.Counter
	Graphs graphs
}

// counter shows the page with the total number of messages that channels have received.
func (p *Pages) counter(v *visit) error {
	v.addCoverage(v.mesh.Coverage)
	g, _ := p.graphs(v, admin.Of{})
	v.Title = "Counter"
	v.JSON = "/api/v1/counter"
	v.Body = counter{v.mesh.Counter(), g}
	return nil
}
