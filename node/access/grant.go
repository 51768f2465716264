package access

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Grant gives a built-in user rights to the topics that match a pattern, or limits her connections.
type Grant struct {
	// kind is the word before the equals sign, such as "consume" or MaxConnections.
	kind string

	// rights is 0 only for the kind MaxConnections.
	rights Rights

	// topic and channel are patterns, as in policies. An empty channel stands for all channels and
	// the topic itself.
	topic, channel string

	// maxConnections is the limit of the kind MaxConnections, and 0 for all others.
	maxConnections int
}

// MaxConnections is the kind of grant that has a number in the place of a pattern.
const MaxConnections = "max-connections"

var grantRights = map[string]Rights{"view": View, "publish": View | Publish, "consume": View | Consume, "manage": AllRights}

// channelRights are those that mean something on a channel.
const channelRights = View | Consume | Pause | Requeue | Move | Manage

// ParseGrant reads a grant of the kind MaxConnections, view, publish, consume or manage. The pattern of the last two may be TOPIC:CHANNEL.
func ParseGrant(kind, pattern string) (Grant, error) {
	if kind == MaxConnections {
		n, err := strconv.Atoi(pattern)
		if err != nil || n < 1 {
			return Grant{}, errors.New(kind + " must be a number above 0")
		}
		return Grant{kind: kind, maxConnections: n}, nil
	}
	topic, channel, ofChannel := strings.Cut(pattern, ":")
	g := Grant{kind: kind, rights: grantRights[kind], topic: topic, channel: channel}
	switch {
	case g.rights == 0:
		return Grant{}, errors.New("a grant must be view, publish, consume or manage")
	case ofChannel && g.rights&Consume == 0:
		return Grant{}, fmt.Errorf("%s takes a topic without a channel", kind)
	case !policy.ValidPart(topic) || (ofChannel && !policy.ValidPart(channel)):
		return Grant{}, fmt.Errorf("the pattern of %s must be a name, in which * stands for any characters", kind)
	}
	if ofChannel {
		g.rights &= channelRights
	}
	return g, nil
}

// String returns the grant as the users file has it: consume=orders*:billing.
func (g Grant) String() string {
	if !g.hasRights() {
		return g.kind + "=" + strconv.Itoa(g.maxConnections)
	}
	return g.kind + "=" + g.pattern()
}

func (g Grant) pattern() string { return strings.TrimSuffix(g.topic+":"+g.channel, ":") }

// hasRights is false for max-connections, the one grant that sets a limit instead of allowing something.
func (g Grant) hasRights() bool { return g.rights != 0 }

// allows reports whether the grant covers a need. A pattern in the need is matched as if it were a name: only a star in
// the grant matches a star, so a matching grant covers every topic of that pattern.
func (g Grant) allows(n Need) bool {
	if g.rights&n.Rights == 0 {
		return false
	}
	wholeTopics := g.channel == "" || n.anyChannelWillDo()
	switch n.subject() {
	case someTopic:
		return true
	case theMesh:
		return policy.Matches(g.topic, "*") && wholeTopics
	case aTopic:
		return policy.Matches(g.topic, n.Topic) && wholeTopics
	default:
		return policy.Matches(g.topic, n.Topic) && (wholeTopics || policy.Matches(g.channel, n.Channel))
	}
}

// anyChannelWillDo reports whether a grant for one channel of the topic meets the need. It does for viewing. It also
// does for consuming the topic's own messages and history, because every channel receives those anyway.
func (n Need) anyChannelWillDo() bool {
	return n.Rights == View || (n.Rights == Consume && n.subject() != aChannel)
}
