package httpapi

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/statsd"
)

// stats serves /stats as text or JSON, without the topics that the sender may not see.
func (a *Nsqd) stats(req *http.Request, q *params) (any, error) {
	uncounted := a.uncounted(q) // before and after the counters, as in queue.Broker.Inventory
	stats := a.readStats(q)
	if stats.Uncounted = uncounted; len(uncounted) == 0 {
		stats.Uncounted = a.uncounted(q)
	}
	if q.Get("journals") == "true" { // after the counters, so that a leader's time includes them
		stats.Journals = append([]api.JournalRole{}, a.roles(a.shownTopic(req, q))...)
	}
	if hidden := a.routes.hiddenTopics(req); hidden != nil {
		hideStats(stats, hidden)
	}
	if q.Get("format") == "json" {
		return stats, nil
	}
	return statsText(stats, time.Now()), nil
}

func (a *Nsqd) uncounted(q *params) api.UncountedStores {
	if a.Uncounted == nil {
		return nil
	}
	return a.Uncounted(q.Get("topic"), q.Get("channel"))
}

// shownTopic returns the topic of a request, or none if the sender may not see it.
func (a *Nsqd) shownTopic(req *http.Request, q *params) string {
	if hidden := a.routes.hiddenTopics(req); hidden != nil && hidden(q.Get("topic")) {
		return ""
	}
	return q.Get("topic")
}

func (a *Nsqd) roles(topic string) []api.JournalRole {
	if a.Node == nil {
		return nil
	}
	return a.Node.Replication.Roles(topic)
}

// readStats returns the statistics that a request selects. An empty topic or channel name means all. since=CURSOR keeps
// only the topics that have changed, and holding=true only those with messages.
func (a *Nsqd) readStats(q *params) *api.Stats {
	stats := &api.Stats{Version: a.Info.Version, Health: a.health(), StartTime: a.Info.StartTime}
	if q.isNotFalse("include_mem") {
		memory := statsd.ReadMemory()
		stats.Memory = &memory
	}
	var changed map[string]bool
	if cursor, given := q.lookup("since"); given { // before the counters are read, or a change in between would be missed
		var known bool
		if changed, stats.Deleted, stats.Cursor, known = a.changes.since(a.Queues, cursor); known {
			stats.Since = cursor
		}
	}
	if stats.Since != "" && len(changed) == 0 {
		stats.Topics = []api.Topic{}
		return stats
	}
	topic, channel, onlyNonEmpty := q.Get("topic"), q.Get("channel"), q.Get("holding") == "true"
	topics := a.Queues.Stats(topic, channel)
	if topic != "" && len(topics) == 0 && a.Queues.FindTopic(topic) == nil {
		return stats // as in stock nsqd, an unknown topic gives null rather than an empty list
	}
	stats.Topics = []api.Topic{}
	for _, t := range topics {
		hasChannel := channel == "" || len(t.Channels) > 0
		hasChanged := stats.Since == "" || changed[t.Name]
		if hasChannel && hasChanged && (!onlyNonEmpty || hasMessages(&t)) {
			stats.Topics = append(stats.Topics, t)
		}
	}
	if q.isNotFalse("include_clients") {
		a.addClients(stats, topic)
	}
	return stats
}

// remembered answers with what another node held when this one last heard of it.
func (a *Nsqd) remembered(_ *http.Request, q *params) (any, error) {
	node := cmp.Or(q.Get("id"), q.required("node"))
	if q.err != nil {
		return nil, q.err
	}
	if a.Remembered != nil {
		if stats := a.Remembered(node); stats != nil {
			return stats, nil
		}
	}
	return nil, errNodeNotFound
}

// hasMessages reports whether a topic or a channel of it has messages.
func hasMessages(t *api.Topic) bool {
	return t.Depth > 0 || slices.ContainsFunc(t.Channels, func(c api.Channel) bool { return c.Depth+c.InFlight+c.Deferred > 0 })
}

// addClients adds the consumers of each channel, and all connections that have published anything. A connection may be both.
func (a *Nsqd) addClients(stats *api.Stats, topic string) {
	type queue struct{ topic, channel string }
	consumers := map[queue][]api.Client{}
	for _, c := range a.Clients() {
		publishes := len(c.PubCounts) > 0
		shown := slices.IndexFunc(c.PubCounts, func(p api.PubCount) bool { return topic == "" || topic == p.Topic })
		if shown >= 0 { // as in stock nsqd, a client shows the count of one topic at most
			c.PubCounts = c.PubCounts[shown : shown+1]
		} else {
			c.PubCounts = c.PubCounts[:0]
		}
		if publishes {
			stats.Producers = append(stats.Producers, c.Client)
		}
		if c.Channel != "" {
			of := queue{c.Topic, c.Channel}
			consumers[of] = append(consumers[of], c.Client)
		}
	}
	for i := range stats.Topics {
		t := &stats.Topics[i]
		for j := range t.Channels {
			t.Channels[j].Clients = append([]api.Client{}, consumers[queue{t.Name, t.Channels[j].Name}]...)
		}
	}
}

// audit serves this node's audit log: the part that the query selects or, if AuditPart is not set, all of it.
// Without a users file anybody may read it, but not the ids of jobs in it.
func (a *Nsqd) audit(req *http.Request, _ *params) (any, error) {
	sender, _, _ := a.routes.gate.Caller(req) // the gate has admitted the request
	switch {
	case a.Events != nil && !sender.May(access.Need{Rights: access.Consume}):
		return a.Events.AuditPartFor(admin.WithUser(req.Context(), admin.User{Principal: sender}), req.URL.Query())
	case a.AuditPart == nil:
		return a.Audit()
	}
	return a.AuditPart(req.URL.Query())
}
