package access

import (
	"context"
	"slices"
	"time"
)

// Principal is a client's identity and rights. The zero value has no rights. It is immutable: when it has expired, the
// Gate returns a new one.
type Principal struct {
	Name string

	// URL is the identity_url of an authorization server's answer, if any.
	URL string

	Role Role

	// grants give rights to some topics, in addition to those that Role gives to all.
	grants []grant

	// withheld holds the rights that Without has taken away, whatever the role and the grants say.
	withheld Rights

	// limit is the restriction of the port through which an anonymous client has come. Users have NoLimit.
	limit Limit

	// maxConnections limits the user's connections to each node. Zero means no limit.
	maxConnections int

	// roster is the version of the accounts that a built-in user comes from, and nil for any other
	// principal. She expires when another version is in force.
	roster *roster

	// expires is when an authorization server's answer ends. It does not apply to built-in users.
	expires time.Time
}

// grant gives rights to some topics.
type grant interface {
	// allows is asked for one right at a time.
	allows(Need) bool
}

// May reports whether the principal meets all the needs.
func (p Principal) May(needs ...Need) bool {
	for _, n := range needs {
		if p.lacks(n) != 0 {
			return false
		}
	}
	return true
}

// Sees reports whether the principal may view a topic. The empty name stands for all topics.
func (p Principal) Sees(topic string) bool { return p.May(Need{Rights: View, Topic: topic}) }

// lacks returns which of the needed rights the principal does not have: those that neither her role nor a grant gives,
// and those that Without or a restricted port takes away.
func (p *Principal) lacks(n Need) Rights {
	takenAway := p.withheld | ^p.limit.allows(n)
	missing := n.Rights & takenAway
	// Check one right at a time, because each may come from a different grant.
	for unchecked := n.Rights &^ roleRights[p.Role]; unchecked != 0; unchecked &^= unchecked.first() {
		if n.Rights = unchecked.first(); !p.granted(n) {
			missing |= n.Rights
		}
	}
	return missing
}

func (p *Principal) granted(n Need) bool {
	return slices.ContainsFunc(p.grants, func(g grant) bool { return g.allows(n) })
}

// Patterns returns the patterns of the grants that give all rights in r. Grants of an authorization server are left out.
func (p Principal) Patterns(r Rights) (patterns []string) {
	for _, g := range p.grants {
		switch g := g.(type) {
		case rightsOf:
			patterns = append(patterns, g.Patterns(r)...)
		case Grant:
			if g.rights&r == r {
				patterns = append(patterns, g.pattern())
			}
		}
	}
	return patterns
}

// Without returns a copy that never has these rights.
func (p Principal) Without(r Rights) Principal {
	p.withheld |= r
	return p
}

// Count returns the number of permissions that the answer to AUTH reports: the grants, plus one for having a role.
func (p *Principal) Count() int { return len(p.grants) + min(int(p.Role), 1) }

// BuiltIn reports whether the principal is an account of the users file or of the mesh.
func (p *Principal) BuiltIn() bool { return p.roster != nil }

// Expired reports whether the principal's rights may have changed, so that the client must be identified again.
func (p *Principal) Expired(now time.Time) bool {
	if p.roster != nil {
		return p.roster != p.roster.users.rosterAt(now)
	}
	return !now.Before(p.expires)
}

type trustedKey struct{}

// Trusted returns a context for requests that a node makes to its own HTTP APIs in process. Gate.Admit lets them pass.
func Trusted(ctx context.Context) context.Context { return context.WithValue(ctx, trustedKey{}, true) }
