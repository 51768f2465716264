package admin

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

// anyAction describes each kind of action, with the fields that it requires and those that it may have.
var anyAction = openapi.OneOf{Of: Action{}, Field: "kind", Variants: []openapi.Variant{
	variant(CreateTopic, "topic", "nodes", "Make a topic known to lookups, and create it on `nodes`, or else on one permanent node"),
	variant(CreateChannel, "topic channel", "nodes", "Create a channel on `nodes`, or else where its topic is, including a permanent node"),
	variant(DeleteTopic, "topic", "", "Delete a topic everywhere, with its channels and messages"),
	variant(DeleteChannel, "topic channel", "", "Delete a channel everywhere, with its messages"),
	variant(PauseTopic, "topic", "", "Let messages wait in a topic, and reach no channel"),
	variant(UnpauseTopic, "topic", "", "Resume a topic"),
	variant(PauseChannel, "topic channel", "", "Let messages wait in a channel, and reach no consumer"),
	variant(UnpauseChannel, "topic channel", "", "Resume a channel"),
	variant(EmptyTopic, "topic", "nodes", "Drop the messages that no channel has yet"),
	variant(EmptyChannel, "topic channel", "nodes", "Drop the waiting, in-flight and deferred messages of a channel"),
	variant(Tombstone, "topic nodes", "delete", "Hide nodes from the lookups of a topic; `delete` also deletes it there"),
	variant(Untombstone, "topic nodes", "", "Remove tombstones"),
	variant(Publish, "topic body", "base64 defer nodes", "Publish a message, on this node or the one in `nodes`"),
	variant(Requeue, "topic channel", "ids client nodes", "Requeue messages in flight: `ids`, those of `client`, or all"),
	variant(ReleaseMessage, "topic channel ids", "nodes", "Make deferred messages, or those in flight, wait for a consumer now"),
	variant(Retry, "topic channel", "nodes", "End the delays of all messages that wait for a retry"),
	variant(CancelJob, "topic ids", "interrupt", "Cancel the job in one message of a topic with `replace` or `unique`, in all channels"),
	variant(RescheduleJob, "topic ids due", "", "Give the job in one message of a topic with `replace` another due time, unless it has changed"),
	variant(Move, "topic channel to", "ids client nodes", "Move messages in flight to another topic"),
	variant(MoveWaiting, "topic to", "channel ids timestamps nodes", "Move waiting messages to another topic: `ids`, or all"),
	variant(DropWaiting, "topic", "channel ids timestamps nodes interrupt", "Drop waiting messages: `ids`, or all"),
	variant(SendBack, "topic", "channel ids timestamps nodes", "Send dead letters back to where they failed: `ids`, or all"),
	variant(Replay, "topic channel from", "skip", "Move a channel to a point in the retained messages; `skip` lets it drop older waiting ones"),
	variant(SetPolicy, "pattern policy", "unset", "Replace a policy, except the settings that clients rely on"),
	variant(ChangePolicy, "pattern", "policy unset", "Change the settings in `policy`, and remove those in `unset`"),
	variant(DeletePolicy, "pattern", "", "Delete a policy of the mesh"),
	variant(DrainNode, "nodes", "", "Move the messages of one node to the others; it keeps running"),
	variant(CancelDrain, "nodes", "", "Let one node store publishes again"),
	variant(ForgetNode, "nodes", "", "Forget one node that is gone for good"),
	variant(Disconnect, "nodes client", "", "Close a connection to one node"),
}}

// variant describes one kind of action for OpenAPI. required and optional are field names, separated by spaces.
func variant(kind Kind, required, optional, help string) openapi.Variant {
	return openapi.Variant{Value: string(kind), Required: required, Optional: optional, Help: help}
}

// clearUnused clears the fields that anyAction does not list for the action's kind, so that they are
// neither passed on nor stored. Nodes stays, because every kind checks it. Events stay as they are.
func (act *Action) clearUnused() {
	i := slices.IndexFunc(anyAction.Variants, func(v openapi.Variant) bool { return v.Value == string(act.Kind) })
	if i < 0 {
		return
	}
	fields := strings.Fields(anyAction.Variants[i].Required + " " + anyAction.Variants[i].Optional)
	uses := func(field string) bool { return slices.Contains(fields, field) }
	*act = Action{
		Kind: act.Kind, Nodes: act.Nodes, Drain: act.Drain, asNsqadmin: act.asNsqadmin, origin: act.origin,
		Topic:   keepIf(uses("topic"), act.Topic),
		Channel: keepIf(uses("channel"), act.Channel),
		Delete:  keepIf(uses("delete"), act.Delete),
		Body:    keepIf(uses("body"), act.Body),
		Base64:  keepIf(uses("base64"), act.Base64),
		Defer:   keepIf(uses("defer"), act.Defer),
		Due:     keepIf(uses("due"), act.Due),
		IDs:     keepIf(uses("ids"), act.IDs),
		To:      keepIf(uses("to"), act.To),
		From:    keepIf(uses("from"), act.From),
		Skip:    keepIf(uses("skip"), act.Skip),
		Client:  keepIf(uses("client"), act.Client),
		Pattern: keepIf(uses("pattern"), act.Pattern),
		Policy:  keepIf(uses("policy"), act.Policy),
		Unset:   keepIf(uses("unset"), act.Unset),
		Name:    keepIf(act.Kind.isOnJob(), act.Name),

		Timestamps: keepIf(uses("timestamps"), act.Timestamps),
		Interrupt:  keepIf(uses("interrupt"), act.Interrupt),
	}
}

// keepIf returns value if keep is set, and otherwise the zero value.
func keepIf[T any](keep bool, value T) (kept T) {
	if keep {
		return value
	}
	return kept
}
