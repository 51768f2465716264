package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
)

// Risk says what the nodes that are down mean for messages, and what the failure of each other node would.
type Risk struct {
	Coverage

	// Nodes has those that are down first, and is otherwise sorted by name.
	Nodes []NodeRisk `json:"nodes"`

	// Stopped lists the replicated topics with a journal that has no quorum. Each count is a lower
	// limit of the messages stuck there.
	Stopped []api.JournalTopic `json:"stopped"`

	// AtRisk names the replicated topics that one more failure stops.
	AtRisk []string `json:"at_risk"`

	// Homeless lists other topics that refuse publishes, because their home is down.
	Homeless []Homeless `json:"homeless"`

	// Refusing has the alerts of further topics that refuse every publish.
	Refusing []Alert `json:"refusing"`

	// Problems has further reasons not to restart a node now.
	Problems []Alert `json:"problems"`

	// Advice says in words what to do. It is empty if all is well.
	Advice []string `json:"advice"`
}

// Homeless names the topics that are unavailable because their home is down, for one reason.
type Homeless struct {
	Topics []string `json:"topics"`

	// Why gives the reason in words, phrased for a single topic.
	Why string `json:"why"`
}

// NodeRisk says what the failure of one node does, or has done, to its messages.
type NodeRisk struct {
	Node   string `json:"node"`
	Status string `json:"status"`

	// Down is set if the node does not answer, even if gossip says that it is alive.
	Down bool `json:"down"`

	// Why says in words why it does not answer.
	Why string `json:"why"`

	// SeenMs is the age of the numbers of a node that is down, or -1 if no node remembers any.
	SeenMs int64 `json:"seen_ms"`

	Stakes

	// Topics lists those that have messages, beginning with the most in memory.
	Topics []TopicStakes `json:"topics"`

	// HomeOf names the topics that have their home here without a replica, and so stop with this node.
	HomeOf []string `json:"home_of"`

	// IdleSidecar is set for a dead sidecar that held nothing when it was last seen.
	IdleSidecar bool `json:"idle_sidecar,omitempty"`

	// WithoutQuorum counts further messages of a node that is down, whose journal has no quorum.
	WithoutQuorum int64 `json:"without_quorum,omitempty"`

	// Uncounted lists its stores whose messages these numbers may lack.
	Uncounted api.UncountedStores `json:"uncounted,omitempty"`

	// replaced is set if the node is down, and a stock nsqd has its address.
	replaced bool
}

func (n NodeRisk) standing() standing.Standing { return standing.Of(n.Status, false) }

// TopicStakes divides the messages of one topic on one node.
type TopicStakes struct {
	Topic string `json:"topic"`
	Stakes
}

// Risk returns what is at stake on each node.
func (s *MeshState) Risk() *Risk {
	r := &Risk{Coverage: s.Coverage, Nodes: []NodeRisk{}, Advice: []string{}}
	r.Stopped = s.stoppedTopics()
	r.AtRisk = s.topicsIn(AtRisk)
	r.Homeless = s.topicsWithHomeDown()
	r.Refusing, r.Problems = []Alert{}, []Alert{}
	for _, a := range s.Alerts() {
		switch t := s.topic(a.Topic); {
		case a.Kind == "replicas", a.Kind == NoHome, t != nil && t.Safety.CopyState == Halted: // the lists above have it
		case a.Refuses != "":
			r.Refusing = append(r.Refusing, a)
		case a.failsCheck(), a.Kind == unreadableProblem:
			r.Problems = append(r.Problems, a)
		}
	}
	for _, m := range s.members {
		r.Nodes = append(r.Nodes, s.riskOf(m))
	}
	slices.SortStableFunc(r.Nodes, func(a, b NodeRisk) int { return oneIf(b.Down) - oneIf(a.Down) })
	r.Advice = append(r.Advice, r.advise()...)
	return r
}

// riskOf counts a member's messages by what its failure does to them: replicated, only on its disk, or only in its
// memory. The topics with most to lose come first.
func (s *MeshState) riskOf(m *member) NodeRisk {
	n := NodeRisk{Node: m.Name, Status: m.Status, Down: !m.Answers, Why: m.Why, SeenMs: m.SeenMs, Topics: []TopicStakes{}}
	n.HomeOf = append([]string{}, s.homesByNode()[m.Name]...)
	n.IdleSidecar = m.idleSidecar
	n.replaced = m.replaced
	n.Uncounted = s.uncountedOn(m)
	stats, seen := s.stats[m]
	if !seen {
		return n
	}
	// Without a quorum its replicated messages are not safe elsewhere. They are counted with the stopped topics.
	stalled := n.Down && s.durability.hasHaltedJournal(m.Name)
	topics := cmp.Or(stats.withReplicated, stats.now).Topics
	for i := range topics {
		exposure := stats.now.exposureOf(m, &topics[i])
		if stalled {
			n.WithoutQuorum += exposure.Replicated
			exposure.Replicated = 0
		}
		if exposure.Total() > 0 {
			n.Topics = append(n.Topics, TopicStakes{topics[i].Name, exposure})
			n.add(exposure)
		}
	}
	slices.SortStableFunc(n.Topics, func(a, b TopicStakes) int {
		return cmp.Or(cmp.Compare(b.InMemory, a.InMemory), cmp.Compare(b.OnDisk, a.OnDisk), cmp.Compare(b.Replicated, a.Replicated))
	})
	return n
}

// homesByNode returns, by the name of a node, the topics that have their home there without a replica.
func (s *MeshState) homesByNode() map[string][]string {
	all := map[string][]string{}
	for i := range s.Topics {
		if home := s.Topics[i].Safety.Home; home != nil && home.Journal == "" {
			all[home.Node] = append(all[home.Node], s.Topics[i].Name)
		}
	}
	return all
}

func (s *MeshState) topicsIn(state CopyState) []string {
	all := []string{}
	for i := range s.Topics {
		if s.Topics[i].Safety.CopyState == state {
			all = append(all, s.Topics[i].Name)
		}
	}
	return all
}

// stoppedTopics returns the topics that lack a quorum, and those whose messages wait for one although their policy has changed since.
func (s *MeshState) stoppedTopics() []api.JournalTopic {
	waiting := map[string]int64{}
	for _, j := range s.durability.journals {
		for _, t := range j.Waiting {
			waiting[t.Topic] += t.Messages
		}
	}
	all := []api.JournalTopic{}
	for i := range s.Topics {
		if t := &s.Topics[i]; t.Safety.CopyState == Halted || waiting[t.Name] > 0 {
			all = append(all, api.JournalTopic{Topic: t.Name, Messages: waiting[t.Name]})
		}
	}
	return all
}

// topicsWithHomeDown returns the topics whose home is down, grouped by the reason. It leaves those without a quorum to
// stoppedTopics.
func (s *MeshState) topicsWithHomeDown() []Homeless {
	all := []Homeless{}
	for i := range s.Topics {
		t := &s.Topics[i]
		home := t.Safety.Home
		if home == nil || home.Down == "" || t.Safety.CopyState == Halted {
			continue
		}
		same := findOrAdd(&all, Homeless{Why: home.Down}, func(h Homeless) bool { return h.Why == home.Down })
		same.Topics = append(same.Topics, t.Name)
	}
	return all
}

// Down returns the nodes that do not answer.
func (r *Risk) Down() []NodeRisk {
	return filter(r.Nodes, func(n NodeRisk) bool { return n.Down })
}

// Warnings says which topics have stopped, which ones the next failure stops, and what else makes a restart unsafe.
func (r *Risk) Warnings() (all []string) {
	for _, h := range r.Homeless {
		subject := theTopics(h.Topics)
		if len(h.Topics) > 1 {
			subject = "each of " + subject
		}
		all = append(all, subject+" refuses publishes: "+h.Why)
	}
	for _, a := range slices.Concat(r.Refusing, r.Problems, replicaAlerts(r.Stopped, r.AtRisk)) {
		all = append(all, a.String())
	}
	return append(all, unreplicatedHomeNotes(r.Nodes)...)
}

// unreplicatedHomeNotes returns a note for each live node whose crash would stop topics, because it is their only home.
func unreplicatedHomeNotes(nodes []NodeRisk) (all []string) {
	for _, n := range nodes {
		if !n.Down && len(n.HomeOf) > 0 {
			all = append(all, "a crash of "+n.Node+" stops "+theTopics(n.HomeOf)+", whose home has no replica")
		}
	}
	return all
}

// replicaAlerts returns a grave alert for the topics without a quorum, and a warning for those that
// one more failure stops.
func replicaAlerts(stopped []api.JournalTopic, atRisk []string) (all []Alert) {
	if len(stopped) > 0 {
		var topics []string
		var waiting int64
		for _, t := range stopped {
			topics = append(topics, t.Topic)
			waiting += t.Messages
		}
		text := "no quorum for " + theTopics(topics) + ": publishes may fail, and messages are not delivered"
		if waiting > 0 {
			text += "; at least " + Plural(waiting, "message") + " waiting, which no depth includes"
		}
		all = append(all, Alert{Grave: true, Kind: "replicas", Text: text})
	}
	if len(atRisk) > 0 {
		all = append(all, Alert{Kind: "replicas", Text: "one more failure stops " + theTopics(atRisk)})
	}
	return all
}

// theTopics names topics in a sentence, where a bare name might read as a word.
func theTopics(names []string) string {
	if len(names) == 1 {
		return "the topic " + names[0]
	}
	return "the topics " + JoinNames(names)
}

// Summary says in one sentence what has become of the messages of a node that is down.
func (n NodeRisk) Summary() string {
	if n.SeenMs < 0 && n.IdleSidecar {
		return "it had no messages of its own when it was last seen, but may have taken some after that"
	}
	if n.SeenMs < 0 {
		return "no node remembers how many messages it had"
	}
	when := "when it was last seen, " + FormatDuration(time.Duration(n.SeenMs)*time.Millisecond) + " ago"
	total := n.Total() + n.WithoutQuorum
	if total == 0 && len(n.Uncounted) > 0 {
		return "it could not count all its messages " + when
	}
	if total == 0 {
		return "it had no messages of its own " + when + ", but may have taken some after that"
	}
	var parts []string
	if n.WithoutQuorum > 0 {
		parts = append(parts, Grouped(n.WithoutQuorum)+" waiting for a quorum of their replicas")
	}
	for i, count := range []int64{n.Replicated, n.OnDisk, n.InMemory} {
		if count > 0 {
			parts = append(parts, Grouped(count)+" "+n.Fates()[i])
		}
	}
	return fmt.Sprintf("it had %s %s, each counted once for all channels: %s; it may have more",
		Plural(total, "message"), when, strings.Join(parts, ", "))
}

// Fates names what has become of the replicated messages of a node that is down, of those on its disk, and of those in its memory. A
// node that the others take for dead may only hang or be cut off, and then loses nothing.
func (n NodeRisk) Fates() [3]string {
	if n.standing().IsStopped() {
		return [3]string{"safe on other nodes", "waiting on its disk", "lost with ephemeral queues"}
	}
	return [3]string{"safe on other nodes", "waiting on its disk", "lost from memory if it crashed"}
}

// advise returns what to do, the most urgent first.
func (r *Risk) advise() (all []string) {
	restarts, silent, volatile := r.classifyDownNodes()
	if len(r.Stopped)+len(r.AtRisk) > 0 {
		all = append(all, "Stop no other node until `nsqmesh journal status` succeeds. It says which replicas do not count, and why.")
	}
	if len(silent) > 0 {
		all = append(all, "Look at the load, the log and the HTTP port of "+JoinNames(silent)+", which lookups still list.")
	}
	all = append(all, restarts...)
	if len(r.Stopped) > 0 && len(restarts) > 0 {
		all = append(all, "Only if the missing nodes can never return, run `nsqmesh journal recover --data-path=DIR JOURNAL` where `nsqmesh journal status` says. That may lose the latest messages.")
	} else if len(r.Stopped) > 0 {
		all = append(all, "Only if most replicas of a journal are damaged or lost, run `nsqmesh journal recover --data-path=DIR JOURNAL` where `nsqmesh journal status` says. That may lose the latest messages.")
	}
	if len(r.Stopped) == 0 || len(r.Down()) == 0 { // otherwise the advice above comes first: to start those nodes
		all = append(all, r.leftoverAdvice()...)
	}
	if len(r.Homeless) > 0 {
		all = append(all, "Only if a home can never return, choose another one with `nsqmesh policy change PATTERN home=auto`. `nsqmesh policy list` shows the patterns.")
	}
	for _, a := range slices.Concat(r.Refusing, r.Problems) {
		if !slices.Contains(all, a.Next) {
			all = append(all, a.Next)
		}
	}
	if len(volatile) > 0 {
		all = append(all, fmt.Sprintf("Publish the lost messages again if you can. `nsqmesh policy change %s durability=fsync` keeps them through the next crash.", volatile[0]))
	}
	return all
}

// leftoverAdvice returns how to end each journal that has no quorum.
func (r *Risk) leftoverAdvice() (all []string) {
	for _, s := range r.Uncounted {
		text := fmt.Sprintf("Journal %s has no quorum. If its other nodes are gone for good, stop the node that `nsqmesh journal status` names, "+
			"run `nsqmesh journal recover --data-path=DIR %[1]s` there, and start it again. That may repeat messages.", s.Journal)
		if s.Cause == api.StoreNoQuorum && !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return all
}

// classifyDownNodes returns the advice for each node that must be started again, the names of the
// nodes that gossip but do not answer, and the topics that had messages in a dead node's memory.
func (r *Risk) classifyDownNodes() (restarts, silent, volatile []string) {
	for _, n := range r.Down() {
		if n.standing() == standing.Up {
			silent = append(silent, n.Node)
			continue
		}
		if n.replaced {
			restarts = append(restarts, replacementAdvice(n.Node))
			continue
		}
		start := "Start " + n.Node + " again on its data directory"
		if n.standing() == standing.Lost {
			start += ", or fix its network"
		}
		restarts = append(restarts, start+". If its disk is lost, run `nsqmesh mesh forget "+n.Node+"` and add an empty node.")
		for _, t := range n.Topics {
			if t.InMemory > 0 && n.standing() == standing.Lost {
				volatile = append(volatile, t.Topic)
			}
		}
	}
	return restarts, silent, volatile
}

// DrainWarnings returns a warning if too few nodes for the replicas of some topics remain once a node is drained.
func (s *MeshState) DrainWarnings(node string) (all []string) {
	leaving := s.members.named(node)
	remaining := len(filter(s.members.withoutStock(), func(m *member) bool { return m != leaving && m.reachable() && !m.Draining && !m.Sidecar }))
	for _, replicas := range []int{3, 5} {
		var topics []string
		for i := range s.Topics {
			t := &s.Topics[i]
			if t.Safety.Replicas == replicas && remaining < replicas && !s.durability.limitsOf(t.Name).FollowsMesh() {
				topics = append(topics, t.Name)
			}
		}
		if len(topics) == 0 {
			continue
		}
		text := fmt.Sprintf("only %d of %d replicas of %s remain, because no other node is there to take one", remaining, replicas, theTopics(topics))
		switch quorum := replicas/2 + 1; {
		case remaining < quorum:
			text += "; that is no quorum, so the drain fails unless they are empty and have no home"
		case remaining == quorum:
			text += "; until you add a node, one more failure stops them"
		}
		all = append(all, text)
	}
	return all
}
