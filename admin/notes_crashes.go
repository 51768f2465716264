package admin

import (
	"cmp"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// incidents returns what a member has seen go wrong, or the zero value if it has not said.
func (m *member) incidents() api.Incidents {
	if m.Vitals == nil || m.Vitals.Incidents == nil {
		return api.Incidents{}
	}
	return *m.Vitals.Incidents
}

// deniesCrash reports whether the member's own log has no recent crash. An observer that reports one
// has then missed a clean stop.
func (m *member) deniesCrash() bool {
	own := m.incidents().Crashes
	return own != nil && !slices.ContainsFunc(own, func(c api.Crash) bool { return c.Node == m.Name })
}

// crashedNode holds what the members report about the recent crashes of one node.
type crashedNode struct {
	name string

	// ago is the time since its latest crash.
	ago time.Duration

	// runs has one report for each crashed process, by its start time. Of several, it is the gravest.
	runs map[int64]api.Crash

	// own has the node's own reports.
	own []api.Crash
}

// crashedNodes returns the nodes that have crashed within crashMemory, the latest first.
func (l memberList) crashedNodes() (all []crashedNode) {
	for _, m := range l {
		for _, c := range m.incidents().Crashes {
			if subject := l.named(c.Node); subject != nil && subject.deniesCrash() {
				continue
			}
			fresh := crashedNode{name: c.Node, ago: crashMemory, runs: map[int64]api.Crash{}}
			n := findOrAdd(&all, fresh, func(n crashedNode) bool { return n.name == c.Node })
			n.ago = min(n.ago, time.Duration(c.AgoMs)*time.Millisecond)
			if c.Node == m.Name {
				n.own = append(n.own, c)
			}
			if c.Messages > n.runs[c.StartTime].Messages {
				n.runs[c.StartTime] = c
			}
		}
	}
	slices.SortStableFunc(all, func(x, y crashedNode) int { return cmp.Compare(x.ago, y.ago) })
	return all
}

// losses adds up the messages that the node has lost, in all and by queue.
func (n crashedNode) losses() (total int64, byQueue map[channelName]int64) {
	byQueue = map[channelName]int64{}
	for _, c := range n.runs {
		total += c.Messages
		for _, q := range c.Queues {
			byQueue[channelName{q.Topic, q.Channel}] += q.Messages
		}
	}
	return total, byQueue
}

// mayHaveLost reports whether the node had a memory topic at a crash. Its last moments are never counted.
func (n crashedNode) mayHaveLost(t TopicRow) bool {
	hadIt := n.own == nil || slices.ContainsFunc(n.own, func(c api.Crash) bool { return c.Topics == nil || slices.Contains(c.Topics, t.Name) })
	return hadIt && t.Safety.Durability == "memory" && slices.Contains(t.Nodes, n.name)
}

// crashNotes returns a note for each node that has lately lost messages in a crash, or may have.
func (s *MeshState) crashNotes() (notes []string) {
	for _, n := range s.members.crashedNodes() {
		text := "node " + n.name + " came back from a crash " + FormatDuration(n.ago) + " ago, and has lost any messages that it had only in memory"
		total, byQueue := n.losses()
		var topics []string
		for q := range byQueue {
			topics = withNames(topics, q.topic)
		}
		switch {
		case total > 0:
			notes = append(notes, text+"; when last seen before, it had about "+Plural(total, "message")+" there, of "+theTopics(topics))
		case slices.ContainsFunc(s.Topics, n.mayHaveLost):
			notes = append(notes, text)
		}
	}
	return firstNotes(notes, "other crashed node")
}

// CrashNote says what recent crashes add to the losses of a channel or, if channel is empty, of a topic.
// Their counters lack those, because they begin again with each start. It is empty without such a crash.
func (s *MeshState) CrashNote(topic, channel string) string {
	var lost int64
	var nodes []string
	t := s.topic(topic)
	for _, n := range s.members.crashedNodes() {
		_, byQueue := n.losses()
		if count := byQueue[channelName{topic, channel}]; count > 0 || (t != nil && n.mayHaveLost(*t)) {
			lost += count
			nodes = withNames(nodes, n.name)
		}
	}
	switch {
	case lost > 0:
		return "plus any unfinished of about " + Grouped(lost) + " in memory before the recent crash of " + JoinNames(nodes)
	case nodes != nil:
		return "not counting any in the recent crash of " + JoinNames(nodes)
	}
	return ""
}

// firstNotes cuts notes of one kind down to a few, and counts the rest with a noun.
func firstNotes(notes []string, noun string) []string {
	const most = 10
	if len(notes) <= most {
		return notes
	}
	return append(notes[:most], "these notes leave out "+Plural(int64(len(notes)-most), noun))
}
