package admin

import (
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
)

// failedDials describes the failure of other members to connect to a member's cluster port.
type failedDials struct {
	from    []string // their names
	address string   // empty if only nodes of an earlier release report it
}

// failingLinks returns the ids of the members to which m reports that it cannot connect.
func (m *member) failingLinks() []string {
	if m.Vitals == nil || m.Vitals.Links == nil {
		return nil
	}
	return m.Vitals.Links.Failing
}

// noteFailedDials stores in each running member which others cannot connect to it. A member that is down has its own alert.
func (l memberList) noteFailedDials() {
	byID := make(map[string]*member, len(l))
	for _, m := range l {
		byID[m.ID] = m
	}
	for _, from := range l {
		for _, id := range from.failingLinks() {
			to := byID[id]
			if to == nil || !to.isKnownToRun(from) {
				continue
			}
			to.failedDials.from = append(to.failedDials.from, from.Name)
			if address := from.Vitals.Links.Addresses[id]; address != "" {
				to.failedDials.address = address
			}
		}
	}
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

// cannotBeDialled raises an alert for a running member to which others cannot connect.
func cannotBeDialled(_ *MeshState, m *member) Alert {
	dials := m.failedDials
	if dials.from == nil {
		return Alert{}
	}
	text := JoinNames(dials.from) + " cannot connect to " + dials.port() + ", so its messages do not reach consumers there"
	if !m.Answers {
		text += "; its HTTP API does not answer either"
	}
	return Alert{Text: text}
}

// channelReach collects what is needed to tell whether failed dials hold a channel's messages back. It is empty while
// all nodes reach each other.
type channelReach struct {
	consumersAt []string   // the nodes that have consumers, and fail to connect to some member
	idle        []idlePart // at nodes to which some member fails to connect
}

// idlePart is a node at which messages of a channel wait, while none is in flight.
type idlePart struct {
	node  *member
	depth int64
}

func (r *channelReach) add(m *member, c *api.Channel) {
	if c.ClientCount > 0 && len(m.failingLinks()) > 0 {
		r.consumersAt = append(r.consumersAt, m.Name)
	}
	if m.failedDials.from != nil && c.Depth > 0 && c.InFlight == 0 {
		r.idle = append(r.idle, idlePart{m, c.Depth})
	}
}

// describe names the first node whose messages wait because the consumers' nodes cannot connect to it, or returns "".
func (r *channelReach) describe() string {
	for _, part := range r.idle {
		dials := part.node.failedDials
		if from := filter(dials.from, func(name string) bool { return slices.Contains(r.consumersAt, name) }); len(from) > 0 {
			return fmt.Sprintf("%s waiting on %s: %s cannot connect to %s", Plural(part.depth, "message"), part.node.Name, JoinNames(from), dials.port())
		}
	}
	return ""
}
