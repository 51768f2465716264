package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Role is a set of rights to all topics.
type Role = access.Role

// The roles.
const (
	Nobody    = access.Nobody
	Viewer    = access.Viewer
	Operator  = access.Operator
	AdminRole = access.Admin
)

// User is the sender of a request. Her name is empty if no login is required.
type User struct {
	access.Principal

	// From is the sender's IP address, also behind a trusted proxy.
	From string

	// claimed is the result of Options.ClaimedUser. It goes into the log, and gives no rights.
	claimed string
}

// Need says which rights a request for a page or to the API requires.
type Need func(*http.Request) access.Need

// ViewsAll requires the right to view all topics, for routes whose answer may name any topic.
func ViewsAll(*http.Request) access.Need { return access.Need{Rights: access.View} }

// ViewsSome requires the right to view any one topic, for routes that leave out the topics which the user may not see.
func ViewsSome(*http.Request) access.Need { return access.Need{Rights: access.View, SomeTopic: true} }

// ofPath needs rights to the topic and the channel in the path.
func ofPath(r access.Rights) Need {
	return func(req *http.Request) access.Need {
		return access.Need{Rights: r, Topic: req.PathValue("topic"), Channel: req.PathValue("channel")}
	}
}

// ofSomeTopic needs rights to any one topic. The route's handler decides about each topic.
func ofSomeTopic(r access.Rights) Need {
	return func(*http.Request) access.Need { return access.Need{Rights: r, SomeTopic: true} }
}

// Allow returns nil if the user of ctx meets the needs. Otherwise its error is ErrForbidden, and says which right is missing.
func (a *Admin) Allow(ctx context.Context, needs ...access.Need) error {
	if access.PlainPortOf(ctx).Withholds(needs...) {
		return refusal{ErrTLSRequired}
	}
	if err := a.checkRights(ctx, needs); err != nil {
		return refusal{err}
	}
	return nil
}

// ErrTLSRequired is the reason why a plain port shows no messages.
var ErrTLSRequired = errors.New("this node handles messages only over HTTPS")

// refusal is ErrForbidden with its reason.
type refusal struct{ reason error }

func (r refusal) Error() string   { return r.reason.Error() }
func (r refusal) Unwrap() []error { return []error{ErrForbidden, r.reason} }

// rights returns the rights that an action needs to its subject.
func (k Kind) rights() access.Rights { return cmp.Or(actions[k].rights, access.Manage) }

// Need returns the rights that a user must have to be offered an action on a topic and channel. If topic is empty,
// rights to any one topic are enough.
func (k Kind) Need(topic, channel string) access.Need {
	switch about := actions[k].about; {
	case !about.hasTopic():
		return access.Need{Rights: k.rights()}
	case k.NeedsOnlyOrigins(topic):
		return access.Need{Rights: k.rights(), SomeTopic: true}
	case about == ofTopic:
		channel = ""
	case about == ofChannel:
		channel = cmp.Or(channel, "*") // a form asks for its name
	}
	return access.Need{Rights: k.rights(), Topic: topic, Channel: channel, SomeTopic: topic == ""}
}

// needs returns the rights that Do requires. An action that names no nodes is checked like a call of the lookup API.
func (act *Action) needs() []access.Need { return act.Needs(len(act.Nodes) == 0) }

// Needs returns all rights that an action requires. ofLookups says that only the lookup API executes it, where stock
// NSQ lets anybody create and tombstone. A channel that starts in the past also needs the rights of a replay.
func (act *Action) Needs(ofLookups bool) []access.Need {
	switch {
	case act.Kind == Move || act.Kind == MoveWaiting:
		return access.ToMove(act.Topic, act.Channel, act.To)
	case actions[act.Kind].about == ofPattern:
		return access.ToSetPolicy(act.Pattern, act.policyChange().Set[policy.DeadLetter])
	}
	n := act.Kind.Need(act.Topic, act.Channel)
	if act.Kind.NeedsOnlyOrigins(act.Topic) {
		if len(act.IDs) == 0 && act.origin == "" { // a preview would count the letters of all teams
			n = access.Need{Rights: n.Rights, Topic: act.Topic, Channel: act.Channel}
		}
		return []access.Need{n}
	}
	n.SomeTopic = false // rights to some topic are enough to be offered the action, but not to run it
	n.OnlyLookups = ofLookups && actions[act.Kind].registers
	if act.Kind == CreateChannel && act.From != "" {
		return []access.Need{n, {Rights: Replay.rights(), Topic: n.Topic, Channel: n.Channel}}
	}
	return []access.Need{n}
}
