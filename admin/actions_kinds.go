package admin

import (
	"context"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// subject is the kind of object that an action applies to.
type subject int

const (
	ofTopic subject = iota

	// ofChannel means a channel, which is named together with its topic.
	ofChannel

	// ofQueue means the waiting messages of a channel or, without one, of the topic itself.
	ofQueue

	// ofNode means the one node in Action.Nodes.
	ofNode

	// ofClient means a connection to that node.
	ofClient

	// ofPattern means the policy for Action.Pattern.
	ofPattern
)

func (s subject) hasTopic() bool { return s == ofTopic || s == ofChannel || s == ofQueue }

// fitsChannel reports whether a channel is named if the subject needs one, and is left out if the subject cannot have one.
func (s subject) fitsChannel(name string) bool {
	return s == ofQueue || (s == ofChannel) == (name != "")
}

// actionSpec describes a Kind of action, for pages, commands and the routes of all ports.
type actionSpec struct {
	// path is the route that executes the action on one node. For ofQueue it lies below /topic or
	// /channel.
	path string

	// done is the result's text after a success, such as "paused".
	done string

	// about says what the action applies to. The zero value is a topic.
	about subject

	// rights are those that a user needs to the subject. Zero means Manage.
	rights access.Rights

	// meshWide is set if members propagate the change, so that absent nodes apply it when they return.
	meshWide bool

	// onMessages is set if the action takes a queue's messages on each node, so that it does not need
	// a node without any.
	onMessages bool

	// registers is set if the action changes what lookups list, which a stock nsqlookupd allows to
	// anybody.
	registers bool

	// run calls the route on the nodes that the action concerns.
	run func(*Admin, context.Context, memberList, Action) ([]NodeResult, error)

	// planDrops adds to the plan what a delete or an empty loses. For a preview it gets the queue's
	// present counters, and afterwards those that the nodes have reported. It is nil for other kinds.
	planDrops func(*planner, context.Context, api.Dropped)

	// plan works out the preview of a kind without planDrops. It is nil if there is nothing to work
	// out.
	plan func(*planner, context.Context)

	// unreported is set if no node can report what the action takes away. The audit log then gets the
	// preview.
	unreported bool
}

var actions map[Kind]actionSpec

// init defines each kind of action: its route, its rights, and how it is run and previewed. A variable initializer
// would be a cycle, because the table's functions refer to it.
func init() {
	actions = map[Kind]actionSpec{
		CreateTopic: {path: "/topic/create", done: "created",
			run: (*Admin).create, registers: true},
		CreateChannel: {path: "/channel/create", done: "created", about: ofChannel,
			run: (*Admin).create, registers: true},
		DeleteTopic: {path: "/topic/delete", done: "deleted", meshWide: true,
			run: (*Admin).deleteQueue, planDrops: (*planner).planDelete},
		DeleteChannel: {path: "/channel/delete", done: "deleted", about: ofChannel, meshWide: true,
			run: (*Admin).deleteQueue, planDrops: (*planner).planDelete},
		PauseTopic: {path: "/topic/pause", done: "paused", rights: access.Pause, meshWide: true,
			run: (*Admin).pause, plan: (*planner).planPause},
		UnpauseTopic: {path: "/topic/unpause", done: "unpaused", rights: access.Pause, meshWide: true,
			run: (*Admin).pause},
		PauseChannel: {path: "/channel/pause", done: "paused", about: ofChannel, rights: access.Pause, meshWide: true,
			run: (*Admin).pause, plan: (*planner).planPause},
		UnpauseChannel: {path: "/channel/unpause", done: "unpaused", about: ofChannel, rights: access.Pause, meshWide: true,
			run: (*Admin).pause},
		EmptyTopic: {path: "/topic/empty", done: "emptied",
			run: (*Admin).empty, onMessages: true, planDrops: (*planner).planEmpty},
		EmptyChannel: {path: "/channel/empty", done: "emptied", about: ofChannel,
			run: (*Admin).empty, onMessages: true, planDrops: (*planner).planEmpty},
		Replay: {path: "/channel/replay", done: "redelivering", about: ofChannel, rights: access.Move | access.Consume,
			run: (*Admin).replay, plan: (*planner).planReplay},
		Tombstone: {path: "/topic/tombstone", done: "tombstoned",
			run: (*Admin).tombstone, planDrops: (*planner).planDelete, registers: true},
		Untombstone: {path: "/topic/untombstone", done: "no longer tombstoned",
			run: (*Admin).tombstone, registers: true},
		Publish: {path: "/pub", done: "published", rights: access.Publish,
			run: (*Admin).onOneNode},
		Requeue: {path: "/channel/requeue", done: "released", about: ofChannel, rights: access.Requeue,
			run: (*Admin).takeMessages, onMessages: true},
		ReleaseMessage: {path: "/channel/release", done: "released", about: ofChannel, rights: access.Requeue,
			run: (*Admin).takeMessages, onMessages: true},
		Retry: {path: "/channel/retry", done: "retried", about: ofChannel, rights: access.Requeue,
			run: (*Admin).retry, onMessages: true, plan: (*planner).planRetry},
		CancelJob: {path: "/cancel", done: "cancelled", rights: access.Publish | access.Consume,
			run: (*Admin).cancelJob, plan: (*planner).planJob},
		RescheduleJob: {path: "/reschedule", done: "rescheduled", rights: access.Publish | access.Consume,
			run: (*Admin).rescheduleJob, plan: (*planner).planJob},
		Move: {path: "/channel/move", done: "moved", about: ofChannel, rights: access.Move | access.Consume,
			run: (*Admin).takeMessages, onMessages: true, plan: (*planner).planMove, unreported: true},
		MoveWaiting: {path: "/waiting/move", done: "moved", about: ofQueue, rights: access.Move | access.Consume,
			run: (*Admin).takeMessages, onMessages: true, plan: (*planner).planMove, unreported: true},
		DropWaiting: {path: "/waiting/drop", done: "deleted", about: ofQueue, rights: access.Move,
			run: (*Admin).takeMessages, onMessages: true, plan: (*planner).planDropWaiting},
		SendBack: {path: "/waiting/return", done: "sent back", about: ofQueue, rights: access.Requeue,
			run: (*Admin).takeMessages, onMessages: true, plan: (*planner).planSendBack},
		SetPolicy: {path: "/policy/set", done: "set for the whole mesh", about: ofPattern,
			run: (*Admin).changePolicy, plan: (*planner).planPolicy},
		ChangePolicy: {path: "/policy/change", done: "changed for the whole mesh", about: ofPattern,
			run: (*Admin).changePolicy, plan: (*planner).planPolicy},
		DeletePolicy: {path: "/policy/delete", done: "removed for the whole mesh", about: ofPattern,
			run: (*Admin).changePolicy, plan: (*planner).planPolicy},
		DrainNode: {path: "/drain", done: "draining", about: ofNode,
			run: (*Admin).onOneNode, plan: (*planner).planDrain},
		CancelDrain: {path: "/drain/cancel", done: "no longer draining", about: ofNode,
			run: (*Admin).onOneNode},
		ForgetNode: {path: "/mesh/forget", done: "forgotten", about: ofNode,
			run: (*Admin).forgetNode, plan: (*planner).planForget, unreported: true},
		Disconnect: {path: "/client/disconnect", done: "disconnected", about: ofClient, rights: access.Requeue,
			run: (*Admin).onOneNode},
	}
}

// Known reports whether there is such an action.
func (k Kind) Known() bool { return actions[k].path != "" }

func (k Kind) isOnJob() bool { return k == CancelJob || k == RescheduleJob }

// requestURI returns the path and query of the action's HTTP call. more holds extra parameters as name, value pairs.
func (act *Action) requestURI(more ...string) string {
	path := actions[act.Kind].path
	switch about := actions[act.Kind].about; {
	case about == ofQueue && act.Channel != "":
		path = "/channel" + path
	case about == ofQueue:
		path = "/topic" + path
	}
	return path + Query(append([]string{"topic", act.Topic, "channel", act.Channel, "pattern", act.Pattern}, more...)...)
}
