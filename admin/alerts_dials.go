package admin

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// failedDials describes the failure of other members to connect to a member's cluster port.
type failedDials struct {
	// from names the members that need the port, and fail to connect. It is nil if there are none.
	from []string

	// address is the one that they dial, or empty if none has reported it.
	address string

	// harmlessFromHere is set if the node that was asked fails too, but does not need the port. A
	// firewall between two sidecars then also explains why the member's HTTP API is silent.
	harmlessFromHere bool
}

// links returns what a member reports about its connections, or the zero value if it has not answered.
func (m *member) links() api.Links {
	if m.Vitals == nil || m.Vitals.Links == nil {
		return api.Links{}
	}
	return *m.Vitals.Links
}

// noteFailedDials stores in each running member which others cannot connect to it. A member that is
// down has its own alert.
func (l memberList) noteFailedDials(counters replies[statsAnswer]) {
	byID := make(map[string]*member, len(l))
	for _, m := range l {
		byID[m.ID] = m
	}
	consumed := consumedAtSidecars(counters)
	for _, from := range l {
		for _, id := range from.links().Failing {
			switch to := byID[id]; {
			case to == nil || !to.isKnownToRun(from):
			case !to.Sidecar || !from.Sidecar || consumed.needsRelay(from, to):
				to.failedDials.from = append(to.failedDials.from, from.Name)
				to.failedDials.address = cmp.Or(from.links().Addresses[id], to.failedDials.address)
			case from.Self:
				to.failedDials.harmlessFromHere = true
			}
		}
	}
}

// consumedChannels holds the channels that have consumers, by member.
type consumedChannels map[*member]map[channelName]bool

// consumedAtSidecars returns the channels that have consumers, for each sidecar that has answered.
func consumedAtSidecars(counters replies[statsAnswer]) consumedChannels {
	all := consumedChannels{}
	for m, stats := range counters.answered() {
		if !m.Sidecar {
			continue
		}
		all[m] = map[channelName]bool{}
		for _, t := range stats.Topics {
			for _, c := range t.Channels {
				if c.ClientCount > 0 {
					all[m][channelName{t.Name, c.Name}] = true
				}
			}
		}
	}
	return all
}

// needsRelay reports whether one sidecar has consumers for messages of another that has none of its
// own. Consumers that use lookups connect to both, and need no relay.
func (all consumedChannels) needsRelay(from, to *member) bool {
	for name := range all[from] {
		if !all[to][name] && to.hasTopic(name.topic) {
			return true
		}
	}
	return false
}

// isKnownToRun reports whether a member answers, or is alive by gossip. An isolated node counts every member as alive.
func (m *member) isKnownToRun(reporter *member) bool {
	return m.Answers || (m.Status == "alive" && !reporter.isolated)
}

// port names the port that does not take connections.
func (f failedDials) port() string {
	if f.address == "" {
		return "its cluster port"
	}
	return "its cluster port at " + f.address
}

// explainSilence replaces the error of each member that does not answer, if its cluster port is closed too. The error
// of the HTTP request would point elsewhere, for example to a host name that only clients need.
func explainSilence(counters replies[statsAnswer]) {
	for i := range counters {
		r := &counters[i]
		if dials := r.member.failedDials; r.err != nil && nodehttp.Status(r.err) == 0 && dials.from != nil {
			r.err = fmt.Errorf("it runs, but neither %s nor its HTTP API can be reached", dials.port())
		}
	}
}

// cannotBeDialled raises an alert for a permanent node to which others cannot connect, and for such a
// sidecar while it holds messages back.
func cannotBeDialled(s *MeshState, m *member) Alert {
	if m.failedDials.from == nil || (m.Sidecar && !s.holdsMessagesBack(m)) {
		return Alert{}
	}
	return m.closedPortAlert("its messages do not reach consumers there")
}

// sidecarCannotBeDialled raises an alert for a sidecar whose closed port has done no harm so far. A
// sidecar that only forwards its publishes dials out for them.
func sidecarCannotBeDialled(s *MeshState, m *member) Alert {
	if m.failedDials.from == nil || !m.Sidecar || s.holdsMessagesBack(m) {
		return Alert{}
	}
	return m.closedPortAlert("messages that it stores itself would not reach consumers there")
}

func (m *member) closedPortAlert(effect string) Alert {
	text := JoinNames(m.failedDials.from) + " cannot connect to " + m.failedDials.port() + ", so " + effect
	if !m.Answers {
		text += "; its HTTP API does not answer either"
	}
	return Alert{Text: text, Next: m.lostAddressAdvice()}
}

// lostAddressAdvice returns the advice for a member whose host has lost the advertised address, or "".
func (m *member) lostAddressAdvice() string {
	ip := m.links().LostAddress
	if ip == "" {
		return ""
	}
	return "Its host no longer has the address " + ip + ", so restart that node; first correct any option that names the address."
}

// holdsMessagesBack reports whether a sidecar has messages for consumers whose nodes cannot connect to
// it. Consumers that are away, as between the runs of a cron job, will need a permanent node. If the
// sidecar does not answer, it is taken to have messages of each topic that it stores itself.
func (s *MeshState) holdsMessagesBack(m *member) bool {
	for i := range s.Channels {
		c := &s.Channels[i]
		if c.Paused > 0 || (c.Clients > 0 && len(c.reach.cutOffFrom(m)) == 0) {
			continue
		}
		if m.Answers && slices.ContainsFunc(c.reach.idle, func(part idlePart) bool { return part.node == m }) {
			return true
		}
		if !m.Answers && m.hasTopic(c.Topic) && !sidecarsForward(s.durability.rules.For(c.Topic)) {
			return true
		}
	}
	return false
}

// sidecarsForward reports whether sidecars pass a topic's publishes on, instead of storing them.
func sidecarsForward(l policy.Limits) bool { return l.Homed() || l.Safety().Replicated() }

// channelReach collects what is needed to tell whether failed dials hold a channel's messages back. It is empty while
// all nodes reach each other.
type channelReach struct {
	// consumersAt names the nodes that have consumers, and fail to connect to some member.
	consumersAt []string

	// idle lists the channel's waiting messages at nodes to which some member fails to connect.
	idle []idlePart
}

// idlePart is a node at which messages of a channel wait, while none is in flight.
type idlePart struct {
	node  *member
	depth int64
}

// add takes in one member's statistics of the channel. It records the member if it has consumers
// and cannot connect to some node, and also if its messages wait idle and some node cannot connect
// to it.
func (r *channelReach) add(m *member, c *api.Channel) {
	if c.ClientCount > 0 && len(m.links().Failing) > 0 {
		r.consumersAt = append(r.consumersAt, m.Name)
	}
	if m.failedDials.from != nil && c.Depth > 0 && c.InFlight == 0 {
		r.idle = append(r.idle, idlePart{m, c.Depth})
	}
}

// cutOffFrom returns the nodes that have consumers of the channel, and cannot connect to a member.
func (r *channelReach) cutOffFrom(m *member) []string {
	return filter(r.consumersAt, func(name string) bool { return slices.Contains(m.failedDials.from, name) })
}

// describe names the first node whose messages wait because the consumers' nodes cannot connect to it, or returns "".
func (r *channelReach) describe() string {
	for _, part := range r.idle {
		dials := part.node.failedDials
		if from := r.cutOffFrom(part.node); len(from) > 0 {
			return fmt.Sprintf("%s waiting on %s: %s cannot connect to %s", Plural(part.depth, "message"), part.node.Name, JoinNames(from), dials.port())
		}
	}
	return ""
}
