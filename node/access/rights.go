package access

import (
	"errors"
	"math/bits"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Rights is a set of things that a principal may do.
type Rights uint

// The rights. Requeue and Move are apart from Pause and Manage because no stock client uses them, so a users file alone can guard them.
const (
	// View allows reading names and statistics.
	View Rights = 1 << iota

	// Publish allows publishing messages.
	Publish

	// Consume allows consuming messages, and seeing their bodies in any other way.
	Consume

	// Pause allows pausing and resuming topics and channels.
	Pause

	// Requeue allows requeuing messages in flight, sending dead letters back, and disconnecting clients.
	Requeue

	// Move allows moving or dropping chosen messages, and replaying a channel.
	Move

	// Manage allows creates, deletes, empties and tombstones. For the whole mesh, it also allows
	// changing policies, nodes and options.
	Manage

	// Profile allows reading Go's profiles of the process.
	Profile

	// Audit allows reading a node's own log of actions.
	Audit

	AllRights = Audit<<1 - 1
)

var rightNames = [...]string{"view", "publish", "consume", "pause", "requeue", "move", "manage", "profile", "audit"}

// first returns the lowest right of the set.
func (r Rights) first() Rights { return r & -r }

// String returns the names of the rights.
func (r Rights) String() string {
	var names []string
	for ; r != 0; r &^= r.first() {
		names = append(names, rightNames[bits.TrailingZeros(uint(r))])
	}
	return strings.Join(names, " and ")
}

// Role returns the lowest role that has all these rights.
func (r Rights) Role() Role {
	return Role(slices.IndexFunc(roleRights[:], func(has Rights) bool { return r&^has == 0 }))
}

// Role is a set of rights to all topics.
type Role int

// Each role includes the rights of the ones before it.
const (
	Nobody Role = iota
	Viewer
	Operator
	Admin
)

var (
	roleNames  = []string{"nobody", "viewer", "operator", "admin"}
	roleRights = [...]Rights{Viewer: View, Operator: AllRights &^ (Move | Manage), Admin: AllRights}
)

// String returns the role's name as used in the users file.
func (r Role) String() string { return roleNames[r] }

// ErrBadRole is returned for a word that is no role.
var ErrBadRole = errors.New("a role must be viewer, operator or admin")

// ParseRole reads viewer, operator or admin.
func ParseRole(word string) (Role, error) {
	if i := slices.Index(roleNames, word); i > 0 {
		return Role(i), nil
	}
	return Nobody, ErrBadRole
}

// Need is a question: may somebody do this to that topic and channel? A name that is left out asks for more, never for less.
type Need struct {
	Rights Rights

	// Topic is a name or a pattern. If it is empty, the rights are needed for the whole mesh.
	Topic string

	// Channel is empty for the topic itself.
	Channel string

	// SomeTopic makes the rights to any one topic enough. Whoever asks so must leave the other topics out of the answer.
	SomeTopic bool

	// OnlyLookups marks a change that an nsqlookupd allows anybody, and that removes no message: a create or a tombstone.
	OnlyLookups bool
}

// subject is the kind of thing that a need is about. Grants decide by it, because a star would also match a name that is left out.
type subject int

const (
	theMesh subject = iota
	someTopic
	aTopic
	aChannel
)

func (n Need) subject() subject {
	switch {
	case n.SomeTopic:
		return someTopic
	case n.Topic == "":
		return theMesh
	case n.Channel == "":
		return aTopic
	}
	return aChannel
}

// String returns the need in words: "the right to consume on orders:billing".
func (n Need) String() string {
	if n.subject() == theMesh && bits.OnesCount(uint(n.Rights)) > 2 { // the role is shorter, and is what an admin can give
		return "the right to act as an " + n.Rights.Role().String()
	}
	on := n.Topic
	switch n.subject() {
	case someTopic:
		on = "any topic"
	case theMesh:
		on = "the whole mesh"
	case aChannel:
		on += ":" + n.Channel
	}
	const longest = 2*64 + 1 // no valid TOPIC:CHANNEL is longer; a request may name anything, and refusals are logged
	return "the right to " + n.Rights.String() + " on " + on[:min(len(on), longest)]
}

// Everywhere returns the needs of having rights to every channel of every topic. The need of the whole mesh alone is
// also met by a grant to consume *:CHANNEL.
func Everywhere(r Rights) []Need { return []Need{{Rights: r}, {Rights: r, Topic: "*", Channel: "*"}} }

// ToManageUsers is the need of listing and changing users. Whoever adds one can give her any right.
var ToManageUsers = Need{Rights: AllRights}

// ToMove returns the needs of moving messages to another topic. Whoever may consume that topic sees them afterwards.
func ToMove(topic, channel, to string) []Need {
	return []Need{{Rights: Move | Consume, Topic: topic, Channel: channel}, {Rights: Publish, Topic: to}}
}

// ToSetPolicy returns the permissions needed to change a pattern's policy. Setting a dead-letter topic moves messages,
// so it also takes the rights to consume them and to publish there.
func ToSetPolicy(pattern, deadLetterTopic string) []Need {
	needs := []Need{{Rights: Manage}}
	if deadLetterTopic != "" {
		needs = append(needs, toPattern(Consume, pattern), Need{Rights: Publish, Topic: deadLetterTopic})
	}
	return needs
}

// toPattern returns the need of rights to everything that the pattern of a policy matches.
func toPattern(r Rights, pattern string) Need {
	topic, channel := policy.SplitPattern(pattern)
	return Need{Rights: r, Topic: topic, Channel: channel}
}
