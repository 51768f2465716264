package admin

import (
	"cmp"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// lockoutTexts has the explanation and the next step for each cause of a lockout.
var lockoutTexts = map[string]string{
	api.LockoutLogin:       "it has sent no valid token; check its token, and that its user exists",
	api.LockoutUnchecked:   "no authorization server could check its token; look at those of --auth-http-address",
	api.LockoutPermission:  "its user lacks the permission; grant that, or correct the names in the program",
	api.LockoutConnections: "its user has too many connections; find the leak, or raise the user's limit",
	api.LockoutTLS:         "it lacks the required TLS; check its TLS settings and its CA",
	api.LockoutNetwork:     "its address is not trusted; if it is yours, add its network to trusted_networks",
}

// lockedOutProgram adds up the lockouts that differ only in their hosts and nodes.
type lockedOutProgram struct {
	// subject has neither a host nor a count.
	subject api.Lockout

	hosts, nodes []string
	refusals     int64
}

func (p *lockedOutProgram) String() string {
	l, who := p.subject, "a client"
	if l.Topic != "" {
		who = "a consumer of " + l.Topic + "/" + l.Channel
	}
	if l.User != "" {
		who += " with the user " + l.User
	}
	return OneLine(who + " at " + JoinNames(p.hosts) + " was locked out of " + JoinNames(p.nodes) +
		" (refused " + Plural(p.refusals, "time") + " lately): " + cmp.Or(lockoutTexts[l.Cause], l.Cause))
}

// lockoutNotes returns a note for each program that nodes have lately turned away, the most often refused
// first. They are no alerts, because any stranger could then make status fail.
func (s *MeshState) lockoutNotes() (notes []string) {
	var programs []*lockedOutProgram
	bySubject := map[api.Lockout]*lockedOutProgram{}
	for _, m := range s.members {
		for _, l := range m.incidents().Lockouts {
			subject := l
			subject.Host, subject.Lately = "", 0
			p := bySubject[subject]
			if p == nil {
				p = &lockedOutProgram{subject: subject}
				bySubject[subject] = p
				programs = append(programs, p)
			}
			p.hosts = withNames(p.hosts, cmp.Or(l.Host, "a Unix socket"))
			p.nodes = withNames(p.nodes, m.Name)
			p.refusals += l.Lately
		}
	}
	slices.SortStableFunc(programs, func(x, y *lockedOutProgram) int { return cmp.Compare(y.refusals, x.refusals) })
	for _, p := range programs {
		notes = append(notes, p.String())
	}
	return firstNotes(notes, "other locked-out client")
}
