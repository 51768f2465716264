package httpapi

import (
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// originCheck keeps a request away from the dead letters of channels to which its sender lacks a right. The route's need is about the
// queue in which they wait, which teams may share. A nil check withholds nothing.
type originCheck struct {
	sender access.Principal

	// rights holds the rights that the sender needs to the channel that a dead letter comes from.
	rights access.Rights

	// patterns holds the values of the parameter origin. If there are any, a letter's channel must
	// match one. The web UI calls with a node's rights, and narrows them to its user's in this way.
	patterns []string

	// withheld is set once the check has hidden a letter.
	withheld atomic.Bool
}

// checkOrigins returns a filter that keeps the sender from dead letters whose source channel she lacks the rights to,
// since teams may share a dead-letter topic. It returns nil if nothing needs to be hidden.
func (r *router) checkOrigins(req *http.Request, q *params, rights access.Rights) *originCheck {
	c := &originCheck{sender: r.gate.Stranger(req), rights: rights, patterns: q.all("origin")}
	everywhere := access.Everywhere(rights)
	if !c.sender.May(everywhere...) { // her credentials matter only if anonymous rights do not suffice
		c.sender, _, _ = r.gate.Caller(req) // the gate has admitted her
	}
	if c.sender.May(everywhere...) && len(c.patterns) == 0 {
		return nil
	}
	return c
}

// withholds reports whether the dead letters from a channel must be kept from the sender: she lacks the right to that
// channel, or the request's origin= patterns exclude it. It remembers a yes for hasWithheld.
func (c *originCheck) withholds(topic, channel string) bool {
	if c == nil {
		return false
	}
	named := len(c.patterns) == 0 || slices.ContainsFunc(c.patterns, func(p string) bool { return policy.Applies(p, topic, channel) })
	if named && c.sender.May(access.Need{Rights: c.rights, Topic: topic, Channel: channel}) {
		return false
	}
	c.withheld.Store(true)
	return true
}

// hidesUnknown reports whether a topic's messages without a known origin must be kept from the sender. In the default
// dead-letter topic they may be anybody's letters, so they need the rights to every channel.
func (c *originCheck) hidesUnknown(topic string) bool {
	return topic == policy.DefaultDeadLetters && c.withholds("*", "*")
}

// hides reports whether a message of a topic is a dead letter that the sender must not get. l is its origin, or nil.
func (c *originCheck) hides(topic string, l *api.Letter) bool {
	if l == nil {
		return c.hidesUnknown(topic)
	}
	return c.withholds(l.Topic, l.Channel)
}

// hidesID is like hides for the message with an id.
func (c *originCheck) hidesID(queues Queues, topic string, id message.ID) bool {
	return c != nil && c.hides(topic, node.DescribeLetter(queues.Letter(id)))
}

// hasWithheld reports whether the check has hidden any dead letter from the sender, so that the response can say so.
func (c *originCheck) hasWithheld() bool { return c != nil && c.withheld.Load() }
