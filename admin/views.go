package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// overviewRows is the number of channels and topics on the overview.
const overviewRows = 10

// seedNotes returns a note if members have no seeds. A node that is alone needs none.
func (s *MeshState) seedNotes() []string {
	var names []string
	for _, m := range s.members {
		if m.Vitals != nil && m.Vitals.Links != nil && m.Vitals.Links.NoSeeds {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 || len(s.members.withoutStock()) < 2 {
		return nil
	}
	return []string{"no --gossip-seed on " + JoinNames(names) +
		": after losing its disk, such a node takes messages without the mesh's channels and policies"}
}

// Overview returns the state at a glance.
func (s *MeshState) Overview() *Overview {
	var nodes []NodeRisk
	homes := s.homesByNode()
	for _, m := range s.members {
		nodes = append(nodes, NodeRisk{Node: m.Name, Down: !m.Answers, HomeOf: homes[m.Name]})
	}
	return &Overview{
		Coverage: s.Coverage, Totals: s.Totals, NodeRows: s.Nodes, Alerts: s.Alerts(), Hazards: s.hazards(),
		Notes:   slices.Concat(s.crashNotes(), s.lockoutNotes(), unreplicatedHomeNotes(nodes), s.seedNotes(), s.fieldNotes(), s.scheduleNotes(), s.smallDiskNotes(), s.diskWaitNotes()),
		Deepest: topRows(s.Channels, func(c *ChannelRow) float64 { return float64(c.Depth) }),
		Busiest: topRows(s.Topics, func(t *TopicRow) float64 { return float64(t.Rates.In) }),
	}
}

// topRows returns up to overviewRows rows with the highest positive value.
func topRows[T any](rows []T, value func(*T) float64) []T {
	best := make([]*T, 0, len(rows))
	for i := range rows {
		if value(&rows[i]) > 0 {
			best = append(best, &rows[i])
		}
	}
	slices.SortStableFunc(best, func(x, y *T) int { return cmp.Compare(value(y), value(x)) })
	list := []T{}
	for _, row := range best[:min(overviewRows, len(best))] {
		list = append(list, *row)
	}
	return list
}

// Counter returns the number of messages that channels received.
func (s *MeshState) Counter() *Counter {
	c := &Counter{Coverage: s.Coverage, Rate: UnknownRate}
	for i := range s.Channels {
		c.Messages += s.Channels[i].Messages
		c.Rate = c.Rate.plus(s.Channels[i].Rates.In)
	}
	return c
}

// Topic returns the details of a topic.
func (a *Admin) Topic(ctx context.Context, name string) (*TopicDetail, error) {
	ctx = a.freshIfMarked(ctx)
	s, err := a.stateWith(ctx, name)
	if err != nil {
		return nil, err
	}
	return a.topicIn(ctx, s, name)
}

// ChannelsWithHistory returns the channels of a topic in the state s, if it retains messages that they can replay. Unlike Topic, it is
// cheap enough for each row of a list.
func (a *Admin) ChannelsWithHistory(ctx context.Context, s *MeshState, topic string) []ChannelRow {
	d, _, err := a.topicRowsIn(ctx, s, topic)
	if err != nil || d.Safety.Retention() == "" {
		return nil
	}
	return d.ChannelRows
}

// topicRowsIn returns the rows of a topic and its channels in the state s, and what decides their safety.
func (a *Admin) topicRowsIn(ctx context.Context, s *MeshState, name string) (*TopicDetail, *Safeties, error) {
	row := s.topic(name)
	if row == nil {
		return nil, nil, fmt.Errorf("topic %s does not exist: %w", name, errNoTopic)
	}
	d := &TopicDetail{Coverage: s.about(name, ""), Known: true, TopicRow: *row, OnNodes: s.onNodes(name, ""), ChannelRows: s.channelsOf(name)}
	durability := s.durability
	if !durability.rulesKnown { // a command runs with the token of a user who may see only some topics
		durability = a.fetchDurability(ctx, s.members, name)
		d.setSafety(durability)
	}
	return d, durability, nil
}

// topicIn returns the details of a topic in the state s, and asks the nodes for what that lacks, such as its disk use.
func (a *Admin) topicIn(ctx context.Context, s *MeshState, name string) (*TopicDetail, error) {
	d, durability, err := a.topicRowsIn(ctx, s, name)
	if err != nil {
		return nil, err
	}
	d.Policy = durability.effectivePolicy(name, "")
	d.RetryNote = durability.rules.For(name).RetryNote()
	d.ScheduleEntries = []api.ScheduleEntry{}
	if durability.schedules[name] != nil {
		a.addSchedule(ctx, s.members, d)
	}
	a.addDisk(ctx, s.members, d)
	channels, err := a.channelsInLookups(ctx, name)
	d.KnownOnly = filter(channels, func(channel string) bool {
		return !slices.ContainsFunc(d.ChannelRows, func(c ChannelRow) bool { return c.Name == channel })
	})
	return d, err
}

// onNodes returns the per-node numbers of a topic or, if channel is set, of a channel.
func (s *MeshState) onNodes(topic, channel string) []OnNode {
	list := []OnNode{}
	for _, m := range s.members {
		stats := s.stats[m]
		t := stats.now.topic(topic)
		if t == nil {
			continue
		}
		counts, perChannel := stats.countsOf(t)
		on := OnNode{Node: m.Name, Address: m.Address, Zone: m.Zone, Region: m.Region, SeenMs: m.SeenMs, Away: !m.Answers, Tombstoned: m.isTombstoned(topic)}
		if channel == "" {
			on.Counts = counts
			on.TopicDepth = t.Depth
			on.Channels = len(t.Channels)
			on.Paused = t.Paused
			on.Latency = latencyOf(t.Latency)
			list = append(list, on)
		}
		for i, c := range t.Channels {
			if c.Name == channel {
				on.Zones = Zones{c.ZoneLocalCount, c.RegionLocalCount, c.GlobalCount}
				on.Counts = perChannel[i]
				on.Paused = c.Paused
				on.Relayed = c.Relayed
				on.Latency = latencyOf(c.Latency)
				on.Throttled = c.Throttled
				on.OldestMs = AgeMs(c.Oldest)
				list = append(list, on)
			}
		}
	}
	return list
}

func (s *statsAnswer) topic(name string) *api.Topic {
	if s != nil {
		if i, found := findTopic(s.Topics, name); found {
			return &s.Topics[i]
		}
	}
	return nil
}

func findTopic(sorted []api.Topic, name string) (at int, found bool) {
	return slices.BinarySearchFunc(sorted, name, func(t api.Topic, name string) int { return strings.Compare(t.Name, name) })
}

func channelOf(t *api.Topic, name string) *api.Channel {
	for i := range t.Channels {
		if t.Channels[i].Name == name {
			return &t.Channels[i]
		}
	}
	return nil
}

// channelsInLookups returns the names of a topic's channels, including those that no node has yet.
func (a *Admin) channelsInLookups(ctx context.Context, topic string) ([]string, error) {
	var known api.Lookup
	err := a.own.lookupd.get(ctx, "/channels?topic="+url.QueryEscape(topic), &known)
	if err != nil && !hasStatus(err, http.StatusNotFound) {
		return nil, err
	}
	return append([]string{}, known.Channels...), nil // nil would be null in JSON
}

// Channel returns the details of a channel, with its consumers and latest errors. A channel that
// only lookups know has empty counters.
func (a *Admin) Channel(ctx context.Context, topic, name string) (*ChannelDetail, error) {
	s, err := a.stateWith(ctx, topic)
	if err != nil {
		return nil, err
	}
	d := &ChannelDetail{Known: true, ChannelRow: ChannelRow{Topic: topic, Name: name, Queue: newQueue()}, OnNodes: s.onNodes(topic, name)}
	channels := s.channelsOf(topic)
	if i := slices.IndexFunc(channels, func(c ChannelRow) bool { return c.Name == name }); i >= 0 {
		d.ChannelRow = channels[i]
	} else if names, err := a.channelsInLookups(ctx, topic); err != nil { // lookups know channels that no node has, or that are newer than the state
		return nil, err
	} else if !slices.Contains(names, name) {
		return nil, fmt.Errorf("channel %s of topic %s does not exist: %w", name, topic, errNoChannel)
	}
	d.Policy = s.durability.effectivePolicy(topic, name)
	d.RetryNote = s.durability.rules.ForChannel(topic, name).RetryNote()
	replies := askAll[statsAnswer](ctx, a, s.members.withQueue(&d.Queue), "/stats"+Query("format", "json", "topic", topic, "channel", name))
	d.Coverage = s.about(topic, name).And(replies.coverage(""))
	d.ClientRows = visibleClients(ctx, consumersOf(replies))
	d.LongestKeys = a.LongestKeys(ctx, &d.ChannelRow)
	d.Errors = a.latestErrors(ctx, s, &d.ChannelRow)
	return d, nil
}

// Clients lists all consumers.
func (a *Admin) Clients(ctx context.Context) (*ClientList, error) {
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	replies := askAll[statsAnswer](ctx, a, s.members, "/stats?format=json")
	return &ClientList{Coverage: replies.coverage(""), Clients: visibleClients(ctx, consumersOf(replies))}, nil
}

// Publishers lists the connections that have published to a topic, the busiest first.
func (a *Admin) Publishers(ctx context.Context, s *MeshState, t *TopicRow) *ClientList {
	replies := askAll[statsAnswer](ctx, a, s.members.withQueue(&t.Queue), "/stats?format=json&topic="+url.QueryEscape(t.Name))
	rows := slices.DeleteFunc(publishersOf(replies), func(c ClientRow) bool { return c.Topic != t.Name })
	slices.SortStableFunc(rows, func(x, y ClientRow) int { return cmp.Compare(y.Published, x.Published) })
	return &ClientList{Coverage: replies.coverage(""), Clients: visibleClients(ctx, rows)}
}

// publishersOf returns a row for each connection that has published.
func publishersOf(replies replies[statsAnswer]) (rows []ClientRow) {
	for m, answer := range replies.answered() {
		for _, c := range answer.Producers {
			row := m.client(c)
			for _, p := range c.PubCounts { // there is at most one, as in stock NSQ
				row.Topic = p.Topic
				row.Published += int64(p.Count)
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// consumersOf returns all consumers, sorted by topic, channel, node and how near they are.
func consumersOf(replies replies[statsAnswer]) []ClientRow {
	rows, reasons := []ClientRow{}, map[Of]string{}
	for m, answer := range replies.answered() {
		for i := range answer.Topics {
			for k := range answer.Topics[i].Channels {
				topic := answer.Topics[i].Name
				c := &answer.Topics[i].Channels[k]
				rows = append(rows, m.consumers(topic, c)...)
				if why := withheldFromAll(c); why != "" { // this affects the consumers of other nodes too
					reasons[Of{Topic: topic, Channel: c.Name}] = why
				}
			}
		}
	}
	for i := range rows {
		if r := &rows[i]; r.Withheld == "" && r.InFlight < r.ReadyCount {
			r.Withheld = reasons[Of{Topic: r.Topic, Channel: r.Channel}]
		}
	}
	slices.SortStableFunc(rows, func(x, y ClientRow) int {
		return cmp.Or(strings.Compare(x.Topic, y.Topic), strings.Compare(x.Channel, y.Channel), strings.Compare(x.Node, y.Node))
	})
	return rows
}

// withheldFromAll says why a node sends its waiting messages to no consumer, or is empty.
func withheldFromAll(c *api.Channel) string {
	hasOwnReason := func(client api.Client) bool { return client.Withheld != "" }
	switch {
	case c.Paused:
		return "the channel is paused"
	case c.Throttled != "":
		return "held back by " + c.Throttled
	case c.Keys != nil && c.Keys.Behind > 0:
		return "messages wait behind others of their key"
	case c.Depth > 0 && !slices.ContainsFunc(c.Clients, hasOwnReason):
		return c.Withheld // the reason concerns another node, which does not know of it
	}
	return ""
}

// consumers returns the consumers of a channel on this member, nearest first.
func (m *member) consumers(topic string, c *api.Channel) []ClientRow {
	rows := make([]ClientRow, len(c.Clients))
	for i := range c.Clients {
		rows[i] = m.client(c.Clients[i])
		rows[i].Topic, rows[i].Channel = topic, c.Name
	}
	slices.SortStableFunc(rows, func(x, y ClientRow) int {
		return cmp.Or(cmp.Compare(x.distance(), y.distance()), strings.Compare(x.RemoteAddress, y.RemoteAddress))
	})
	return rows
}

func (m *member) client(c api.Client) ClientRow {
	row := ClientRow{Node: m.Name, NodeAddress: m.Address, NodeZone: m.Zone, NodeRegion: m.Region, Client: Client{c, c.Authed, c.AuthIdentity, c.AuthIdentityURL}}
	if c.Connected > 0 {
		row.Connected = max(time.Since(time.Unix(c.Connected, 0)), 0)
	}
	return row
}

// distance is 0 for a consumer in the zone of its node, 1 in its region, else 2.
func (c *ClientRow) distance() int {
	switch {
	case c.Region != c.NodeRegion || c.NodeRegion == "":
		return 2
	case c.Zone != c.NodeZone || c.NodeZone == "":
		return 1
	}
	return 0
}

// Node returns the details of the node with a name, id or HTTP address.
func (a *Admin) Node(ctx context.Context, name string) (*NodeDetail, error) {
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	m := s.members.named(name)
	if m == nil {
		return nil, fmt.Errorf("node %s does not exist: %w", name, errNoNode)
	}
	d := &NodeDetail{Known: true, NodeRow: m.NodeRow, Risk: s.riskOf(m), TopicRows: []TopicRow{}, ChannelRows: []ChannelRow{}}
	if stats, seen := s.stats[m]; seen {
		sums := newAggregator(len(stats.now.Topics))
		sums.addNode(new(*m), stats) // addNode changes the member, so it gets a copy
		d.TopicRows, d.ChannelRows = sums.rows(s.durability, nil, &stuckDetector{})
		d.Memory = stats.now.Memory
	}
	replies := askAll[statsAnswer](ctx, a, memberList{m}, "/stats?format=json")
	d.Coverage = replies.coverage("")
	d.Uncounted = s.uncountedOn(m)
	d.ClientRows = visibleClients(ctx, append(consumersOf(replies), publishersOf(replies)...))
	return d, nil
}

// Mesh returns the state of all members.
func (a *Admin) Mesh(ctx context.Context) (*MeshView, error) {
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	view := &MeshView{Mesh: api.Mesh{Members: []api.Member{}}, Stock: []NodeRow{}, RaftNodes: []RaftNode{},
		Journals: append([]api.Journal{}, s.durability.journals...), Releases: map[string]string{}}
	if err := a.own.lookupd.get(ctx, "/mesh", view); err != nil {
		return nil, err
	}
	slices.SortStableFunc(view.Members, func(x, y api.Member) int { return strings.Compare(x.Name, y.Name) })
	if view.Raft != nil {
		view.RaftNodes = a.raftNodes(ctx, s, view.Raft)
	}
	for _, n := range s.Nodes {
		if n.Stock {
			view.Stock = append(view.Stock, n)
		} else if n.Vitals != nil {
			view.Releases[n.ID] = n.Vitals.Product
		}
	}
	return view, nil
}

// Lookup returns the lookup addresses and the topics without a producer.
func (a *Admin) Lookup(ctx context.Context) (*LookupView, error) {
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	v := &LookupView{Coverage: s.Coverage, Lookupds: s.members.lookupds(), Inactive: []InactiveRow{}}
	for i := range s.Topics {
		t := &s.Topics[i]
		if len(t.Nodes) > len(t.Tombstoned) {
			continue
		}
		channels, err := a.channelsInLookups(ctx, t.Name)
		if err != nil {
			return nil, err
		}
		v.Inactive = append(v.Inactive, InactiveRow{Topic: t.Name, Tombstoned: t.Tombstoned, Channels: channels, Away: t.Away, Messages: t.Depth})
	}
	return v, nil
}

// Peek returns messages of a channel or, without one, of the topic queue, from the named nodes or from all.
func (a *Admin) Peek(ctx context.Context, topic, channel string, state State, nodes []string, most int) (*Peek, error) {
	if err := a.Allow(ctx, access.Need{Rights: access.Consume, Topic: topic, Channel: channel}); err != nil {
		return nil, err
	}
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	targets, err := s.members.targets(topic, nodes)
	if err != nil {
		return nil, err
	}
	target := fmt.Sprintf("/topic/peek?topic=%s&max=%d", url.QueryEscape(topic), most)
	if channel != "" {
		target = fmt.Sprintf("/channel/peek?topic=%s&channel=%s&state=%s&max=%d", url.QueryEscape(topic), url.QueryEscape(channel), url.QueryEscape(string(state)), most)
	}
	began := time.Now().Add(-cacheTTL) // the answers may come from the cache
	replies := askAll[api.Peek](ctx, a, targets, target)
	p := &Peek{Coverage: replies.coverage(""), Topic: topic, Channel: channel, State: state, Messages: []Message{}}
	if len(nodes) == 0 {
		p.Uncounted = a.gapsSince(ctx, began, topic, channel)
	}
	for m, answer := range replies.answered() {
		p.Total += answer.Total
		p.Hidden += answer.OnDisk
		for _, one := range answer.Messages {
			if !UserOf(ctx).mayRead(topic, one.Letter) {
				continue
			}
			p.Messages = append(p.Messages, Message{
				Node: m.Name, ID: one.ID, Timestamp: time.Unix(0, one.Timestamp).UTC(), Attempts: one.Attempts, Size: one.Size,
				Body: one.Body, Cut: one.Cut, Client: one.Client, Left: time.Duration(one.LeftMs) * time.Millisecond, Letter: one.Letter,
			})
		}
	}
	slices.SortStableFunc(p.Messages, func(x, y Message) int { return x.Timestamp.Compare(y.Timestamp) })
	return p, nil
}
