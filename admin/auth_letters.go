package admin

import (
	"context"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Access to a dead letter needs the right to the queue in which it waits, and to the channel that it comes from. Nodes are called
// with a node's rights, so this file checks the second right.

// LettersWithheld tells a user why she has not seen or changed all messages of a queue.
const LettersWithheld = "dead letters from channels to which you lack the right are left out"

// mayRead reports whether the user may consume the channel that a dead letter comes from. l is nil for any other message.
func (u User) mayRead(l *api.Letter) bool {
	return l == nil || u.May(access.Need{Rights: access.Consume, Topic: l.Topic, Channel: l.Channel})
}

// originLimits returns query parameters that restrict an action to dead letters from channels to which the user has
// rights, or nil if she needs no limit. Nodes cannot tell otherwise, since they are called with a node's rights.
func originLimits(ctx context.Context, act *Action) (parameters []string) {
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
