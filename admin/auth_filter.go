package admin

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Answers are fetched with the rights of a node and cached for all users. For a user who may see only some topics, they are cut down on
// their way out, as if the mesh had no others.

// topicFilter reports whether a user may know of a topic.
type topicFilter func(topic string) bool

// topicFilterOf returns the filter for the user of ctx. It is nil, which hides nothing, if she sees all topics or there is
// no user.
func topicFilterOf(ctx context.Context) topicFilter {
	if v, ok := ctx.Value(visitorKey{}).(visitor); ok && !v.user.Sees("") {
		return v.user.Sees
	}
	return nil
}

// visible returns the rows whose topics the user sees. It does not change rows.
func visible[T any](sees topicFilter, rows []T, topic func(T) string) []T {
	if sees == nil {
		return rows
	}
	return filter(rows, func(row T) bool { return sees(topic(row)) })
}

// allowView returns an error unless the user may view a topic. The error does not reveal whether the topic exists.
func (a *Admin) allowView(ctx context.Context, topic string) error {
	if !a.InNode() { // in a command only the nodes know her rights, so probe with a request about the topic
		if err := a.own.nsqd.get(ctx, "/policy"+Query("topic", topic), nil); nodehttp.Forbidden(err) {
			return err
		}
	}
	if topicFilterOf(ctx) == nil {
		return nil
	}
	return a.Allow(ctx, access.Need{Rights: access.View, Topic: topic})
}

// State returns a recent state, with the topics that the user of ctx may see.
func (a *Admin) State(ctx context.Context) (*MeshState, error) {
	s, err := a.wholeState(ctx)
	if sees := topicFilterOf(ctx); err == nil && sees != nil {
		return s.only(sees), nil
	}
	return s, err
}

// only returns a copy of the state with only the visible topics, and with totals and alerts computed from those.
func (s *MeshState) only(sees topicFilter) *MeshState {
	part := &MeshState{
		Coverage: s.Coverage, Totals: Totals{Nodes: s.Totals.Nodes, Answering: s.Totals.Answering},
		Topics:   visible(sees, s.Topics, func(t TopicRow) string { return t.Name }),
		Channels: visible(sees, s.Channels, func(c ChannelRow) string { return c.Topic }),
		raft:     s.raft, durability: s.durability, stats: map[*member]statsPair{},
	}
	part.Limited, part.trends = true, s.trends
	part.Uncounted = s.Uncounted.OfTopics(sees)
	sums := newAggregator(len(part.Topics))
	for _, whole := range s.members {
		m := whole.only(sees)
		if stats, seen := s.stats[whole]; seen {
			stats.now = stats.now.only(sees)
			stats.withReplicated = stats.withReplicated.only(sees)
			part.stats[m] = stats
			sums.addNode(m, stats) // this recomputes the totals in m
		}
		part.members = append(part.members, m)
		part.Nodes = append(part.Nodes, m.NodeRow)
	}
	part.addUp()
	part.Alerts = sync.OnceValue(part.findAlerts)
	return part
}

// only returns a copy of the member that reveals no hidden topic. Its counters are reset, for the caller to add up again.
func (m member) only(sees topicFilter) *member {
	m.Counts = Counts{Rates: unknownRates}
	m.Tombstoned = visible(sees, m.Tombstoned, func(topic string) string { return topic })
	m.Health, _, _ = strings.Cut(m.Health, " - ") // the error in "NOK - error" may name a topic
	if m.Vitals != nil {
		m.Vitals = new(*m.Vitals)
		m.Vitals.Drain = nil
		m.Vitals.Incidents = visibleIncidents(sees, m.incidents())
		m.Vitals.Refusing = &api.Refusing{
			Topics: visible(sees, m.Vitals.Refused().Topics, func(r api.TopicRefusal) string { return r.Topic }),
			ByDisk: visible(sees, m.Vitals.Refused().ByDisk, func(topic string) string { return topic }),
		}
	}
	return &m
}

// visibleIncidents returns a copy of a node's incidents with only the losses and consumers of visible topics.
func visibleIncidents(sees topicFilter, in api.Incidents) *api.Incidents {
	in.Lockouts = visible(sees, in.Lockouts, func(l api.Lockout) string { return l.Topic })
	in.Crashes = slices.Clone(in.Crashes)
	for i := range in.Crashes {
		c := &in.Crashes[i]
		c.Queues = visible(sees, c.Queues, func(q api.Drop) string { return q.Topic })
		c.Topics = slices.DeleteFunc(slices.Clone(c.Topics), func(topic string) bool { return !sees(topic) })
		c.Messages = 0
		for _, q := range c.Queues {
			c.Messages += keepIf(q.Channel == "", q.Messages)
		}
	}
	return &in
}

// only returns a copy of a node's counters with just the topics that pass the filter. s may be nil.
func (s *statsAnswer) only(sees topicFilter) *statsAnswer {
	if s == nil {
		return nil
	}
	s = new(*s)
	if sees != nil {
		s.Uncounted = s.Uncounted.OfTopics(sees)
	}
	s.Topics = visible(sees, s.Topics, func(t api.Topic) string { return t.Name })
	return s
}

// visibleClients returns the connections to topics that the user may see, without their publish counts for other topics.
func visibleClients(ctx context.Context, rows []ClientRow) []ClientRow {
	sees := topicFilterOf(ctx)
	rows = visible(sees, rows, func(c ClientRow) string { return c.Topic })
	for i := 0; sees != nil && i < len(rows); i++ { // a consumer may publish, too
		rows[i].PubCounts = visible(sees, rows[i].PubCounts, func(p api.PubCount) string { return p.Topic })
	}
	return rows
}

// Shows reports whether the user of ctx may see an audit entry. A user who is restricted to some topics sees the
// actions on those, and all node events except HistoryRemoved for a hidden topic.
func Shows(ctx context.Context, act *Action) bool {
	sees := topicFilterOf(ctx)
	switch {
	case sees == nil:
		return true
	case act.Kind == HistoryRemoved:
		return sees(act.Topic)
	case act.Kind.IsEvent():
		return true
	}
	return actions[act.Kind].about.hasTopic() && sees(act.Topic) && (act.To == "" || sees(act.To))
}

// only returns a copy of the audit log without the entries that the user of ctx may not see.
func (a Audit) only(ctx context.Context) *Audit {
	shown := func(e AuditEntry) bool { return Shows(ctx, &e.Action) }
	a.Entries = filter(a.Entries, shown)
	a.Events = filter(a.Events, shown)
	a.Limited = true
	return &a
}

// namesJob reports whether the entry has the id of a job.
func (e *AuditEntry) namesJob() bool { return e.Action.Kind.isOnJob() && e.Action.Name != "" }

func (e *AuditEntry) setJob(id string) { e.Action.Name, e.Result.Action.Name = id, id }

// hideJobs returns audit entries without the ids of jobs that the user of ctx may not read, since an
// id is a part of a body. It does not change entries.
func hideJobs(ctx context.Context, entries []AuditEntry) []AuditEntry {
	v, hasUser := ctx.Value(visitorKey{}).(visitor)
	isHidden := func(e AuditEntry) bool {
		return e.namesJob() && !v.user.May(access.Need{Rights: access.Consume, Topic: e.Action.Topic})
	}
	if !hasUser || !slices.ContainsFunc(entries, isHidden) {
		return entries
	}
	entries = slices.Clone(entries)
	for i := range entries {
		if isHidden(entries[i]) {
			entries[i].setJob("")
		}
	}
	return entries
}

// maxSummed limits the series that stand in for "all topics", because their names go into one URL.
const maxSummed = 500

// seriesNames returns the names of the time series to add up for a graph. For a restricted user, "all topics" means
// each topic that she sees, or none if there are too many for one URL.
func (s *MeshState) seriesNames(ctx context.Context, of Of) (names []string) {
	if of.Topic != "" || topicFilterOf(ctx) == nil {
		return []string{of.name()}
	}
	if len(s.Topics) > maxSummed {
		return nil
	}
	for i := range s.Topics {
		names = append(names, s.Topics[i].Name)
	}
	return names
}
