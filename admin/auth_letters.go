package admin

import (
	"context"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Access to a dead letter needs the right to the queue in which it waits, and to the channel that it comes from. Nodes are called
// with a node's rights, so this file checks the second right. All teams share the default dead-letter topic, so there
// the second is enough for whoever asks only for her own letters.

// LettersWithheld tells a user why she has not seen or changed all messages of a queue.
const LettersWithheld = "dead letters are left out if you lack the right to their channel or to their dead-letter topic"

// mayRead reports whether the user may consume the channel that a message of a topic comes from. l is its origin, or nil
// if it is no dead letter or that is unknown. In the default dead-letter topic it may then be anybody's.
func (u User) mayRead(topic string, l *api.Letter) bool {
	if l == nil {
		return topic != policy.DefaultDeadLetters || u.May(access.Everywhere(access.Consume)...)
	}
	return u.May(access.Need{Rights: access.Consume, Topic: l.Topic, Channel: l.Channel})
}

// TopicToSearch returns the topic by which whoever has found a message can find it again.
func TopicToSearch(m *api.FoundMessage) string {
	if m.Topic == policy.DefaultDeadLetters && m.Letter != nil {
		return m.Letter.Topic
	}
	return m.Topic
}

// NeedsOnlyOrigins reports whether the action takes letters of a topic by the rights to their origins alone.
func (k Kind) NeedsOnlyOrigins(topic string) bool {
	return (k == SendBack || k == DropWaiting) && topic == policy.DefaultDeadLetters
}

// originLimits returns query parameters that restrict an action to dead letters from channels to which the user has
// rights, or nil if she needs no limit. Nodes cannot tell otherwise, since they are called with a node's rights.
func originLimits(ctx context.Context, act *Action) (parameters []string) {
	if act.origin != "" { // its caller has checked the rights to that
		return []string{"origin", act.origin}
	}
	u, rights := UserOf(ctx), act.Kind.rights()
	if !slices.Contains([]Kind{Move, MoveWaiting, DropWaiting, SendBack}, act.Kind) || u.May(access.Need{Rights: rights}) {
		return nil
	}
	queue := Of{Topic: act.Topic, Channel: act.Channel}.name() // it is always added, because an empty list would limit nothing
	for _, pattern := range append(u.Patterns(rights), queue) {
		parameters = append(parameters, "origin", pattern)
	}
	return parameters
}
