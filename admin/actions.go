package admin

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// ErrForbidden is returned for an action that the user's rights do not allow, and for every action in read-only mode.
var ErrForbidden error = errForbidden

var (
	errUnknownKind    = &apiError{http.StatusBadRequest, "INVALID_ACTION"}
	errInvalidTopic   = &apiError{http.StatusBadRequest, "INVALID_TOPIC"}
	errInvalidChannel = &apiError{http.StatusBadRequest, "INVALID_CHANNEL"}
	errInvalidNode    = &apiError{http.StatusBadRequest, "INVALID_NODE"}
	errInvalidDefer   = &apiError{http.StatusBadRequest, "INVALID_DEFER: the delay must be a duration, such as 90s or 1h"}
	errInvalidBody    = &apiError{http.StatusBadRequest, "INVALID_BODY"}
	errInvalidClient  = &apiError{http.StatusBadRequest, "INVALID_CLIENT"}
	errInvalidID      = &apiError{http.StatusBadRequest, "INVALID_ID"}
	errNothingToDo    = &apiError{http.StatusNotFound, "NOTHING_TO_DO"}
)

// actionTimeout is the timeout of an action. It exceeds the 5 s in which a catalog reports that it has no quorum.
const actionTimeout = 8 * time.Second

// Do performs an action as the user of ctx. An error means that nothing was changed; otherwise the result reports on each node.
func (a *Admin) Do(ctx context.Context, act Action) (*Result, error) {
	mesh, err := a.admit(ctx, &act)
	if err != nil {
		return nil, err
	}
	plan := a.newPlanner(act, mesh).justBefore(ctx)
	// The action continues if the user closes the page, so that it is not left half done.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), max(a.Timeout, actionTimeout))
	defer cancel()
	nodes, err := a.perform(ctx, mesh, act)
	if err != nil {
		return nil, err
	}
	a.invalidate()
	if act.Kind == Publish { // keep message bodies out of the audit log
		body, _ := act.message()
		act.Body, act.Base64 = fmt.Sprintf("%d bytes", len(body)), false
	}
	now, u := time.Now(), UserOf(ctx)
	r := &Result{Action: act, Nodes: nodes, Plan: plan, Key: strconv.FormatInt(now.UnixNano(), 36)}
	r.summarize()
	a.Log.Info("admin action", "who", u.Name, "from", u.From, "action", act.Kind, "topic", act.Topic, "channel", act.Channel,
		"ok", r.OK, "result", r.Account())
	e := AuditEntry{When: now, Who: u.Name, From: u.From, Via: a.Name, Action: r.Action, Result: *r}
	a.audit.add(e.withShortLists())
	a.share(e.brief())
	return r, nil
}

// admit checks an action and the rights of its user, and returns the members.
func (a *Admin) admit(ctx context.Context, act *Action) (memberList, error) {
	if a.readOnly(ctx) {
		return nil, ErrForbidden
	}
	if err := a.Allow(ctx, act.needs()...); err != nil {
		return nil, err
	}
	if err := act.check(); err != nil {
		return nil, err
	}
	mesh, _, err := a.members(ctx)
	if err != nil {
		return nil, err
	}
	_, err = mesh.targets(act.Topic, act.Nodes)
	return mesh, err
}

// RecentResult returns the result with the given key if its action was performed through this node in the last minute, and nil otherwise.
func (a *Admin) RecentResult(key string) *Result {
	for _, e := range a.audit.latest(100) {
		if e.Result.Key == key && time.Since(e.When) < time.Minute {
			return &e.Result
		}
	}
	return nil
}

// check refuses actions that no node could carry out.
func (act *Action) check() error {
	about, nodes := actions[act.Kind].about, len(act.Nodes)
	switch {
	case !act.Kind.Known():
		return errUnknownKind
	case about == ofPattern:
		return act.checkPolicy()
	case about == ofNode && nodes == 1:
		return nil
	case about < ofNode && !names.ValidTopic(act.Topic):
		return errInvalidTopic
	case about != ofQueue && (about == ofChannel) != (act.Channel != ""), act.Channel != "" && !names.ValidChannel(act.Channel):
		return errInvalidChannel
	case (act.Kind == Move || act.Kind == MoveWaiting) && (!names.ValidTopic(act.To) || act.To == act.Topic):
		return errInvalidTopic
	case about >= ofNode && nodes != 1, (act.Kind == Tombstone || act.Kind == Untombstone) && nodes == 0,
		(act.Kind == DeleteTopic || act.Kind == DeleteChannel) && nodes > 0, act.Kind == Publish && nodes > 1:
		return errInvalidNode
	case act.Kind == Disconnect && act.Client == "":
		return errInvalidClient
	case act.Kind == ReleaseMessage && len(act.IDs) == 0, slices.Contains(act.IDs, ""): // a call without an id takes all messages
		return errInvalidID
	case act.Defer < 0:
		return errInvalidDefer
	case act.Kind == Publish:
		_, err := act.message()
		return err
	}
	return nil
}

// HasSubject reports whether the action names the kind of object that it applies to. What it creates or sets may be named later.
func (act *Action) HasSubject() bool {
	switch about := actions[act.Kind].about; {
	case act.Kind == CreateTopic, act.Kind == CreateChannel, about == ofPattern:
		return true
	case about >= ofNode:
		return len(act.Nodes) == 1 && (about == ofClient || act.Topic+act.Channel == "")
	default:
		return act.Topic != "" && (about == ofQueue || (about == ofChannel) == (act.Channel != ""))
	}
}

// message returns the body to publish.
func (act *Action) message() ([]byte, error) {
	body := []byte(act.Body)
	if act.Base64 {
		var err error
		if body, err = base64.StdEncoding.DecodeString(act.Body); err != nil {
			return nil, errInvalidBody
		}
	}
	if len(body) == 0 {
		return nil, errInvalidBody
	}
	return body, nil
}

// subject is the kind of object that an action applies to.
type subject int

const (
	ofTopic   subject = iota
	ofChannel         // together with its topic
	ofQueue           // the waiting messages of a channel or, without one, of the topic itself
	ofNode            // the one in Nodes, and no topic
	ofClient          // a connection to the node in Nodes
	ofPattern         // the policy for Pattern
)

// actionSpec describes a Kind of action.
type actionSpec struct {
	path     string // of the HTTP call that performs it
	done     string // result text on success
	about    subject
	rights   access.Rights // to its subject; zero means Manage
	meshWide bool          // members propagate it to the whole mesh
}

var actions = map[Kind]actionSpec{
	CreateTopic:    {path: "/topic/create", done: "created"},
	CreateChannel:  {path: "/channel/create", done: "created", about: ofChannel},
	DeleteTopic:    {path: "/topic/delete", done: "deleted", meshWide: true},
	DeleteChannel:  {path: "/channel/delete", done: "deleted", about: ofChannel, meshWide: true},
	PauseTopic:     {path: "/topic/pause", done: "paused", rights: access.Pause, meshWide: true},
	UnpauseTopic:   {path: "/topic/unpause", done: "unpaused", rights: access.Pause, meshWide: true},
	PauseChannel:   {path: "/channel/pause", done: "paused", about: ofChannel, rights: access.Pause, meshWide: true},
	UnpauseChannel: {path: "/channel/unpause", done: "unpaused", about: ofChannel, rights: access.Pause, meshWide: true},
	EmptyTopic:     {path: "/topic/empty", done: "emptied"},
	EmptyChannel:   {path: "/channel/empty", done: "emptied", about: ofChannel},
	Replay:         {path: "/channel/replay", done: "redelivering", about: ofChannel, rights: access.Move | access.Consume},
	Tombstone:      {path: "/topic/tombstone", done: "tombstoned"},
	Untombstone:    {path: "/topic/untombstone", done: "no longer tombstoned"},
	Publish:        {path: "/pub", done: "published", rights: access.Publish},
	Requeue:        {path: "/channel/requeue", done: "requeued", about: ofChannel, rights: access.Requeue},
	ReleaseMessage: {path: "/channel/release", done: "released", about: ofChannel, rights: access.Requeue},
	Move:           {path: "/channel/move", done: "moved", about: ofChannel, rights: access.Move | access.Consume},
	MoveWaiting:    {path: "/waiting/move", done: "moved", about: ofQueue, rights: access.Move | access.Consume}, // below /topic or /channel
	DropWaiting:    {path: "/waiting/drop", done: "deleted", about: ofQueue, rights: access.Move},
	SendBack:       {path: "/waiting/return", done: "sent back", about: ofQueue, rights: access.Requeue},
	SetPolicy:      {path: "/policy/set", done: "set for the whole mesh", about: ofPattern},
	ChangePolicy:   {path: "/policy/change", done: "changed for the whole mesh", about: ofPattern},
	DeletePolicy:   {path: "/policy/delete", done: "removed for the whole mesh", about: ofPattern},
	DrainNode:      {path: "/drain", done: "draining", about: ofNode},
	CancelDrain:    {path: "/drain/cancel", done: "no longer draining", about: ofNode},
	ForgetNode:     {path: "/mesh/forget", done: "forgotten", about: ofNode},
	Disconnect:     {path: "/client/disconnect", done: "disconnected", about: ofClient, rights: access.Requeue},
}

// Known reports whether there is such an action.
func (k Kind) Known() bool { return actions[k].path != "" }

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

func (a *Admin) perform(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	var more []string
	switch act.Kind {
	case CreateTopic, CreateChannel:
		return a.create(ctx, mesh, act)
	case DeleteTopic, DeleteChannel:
		return a.remove(ctx, mesh, act)
	case PauseTopic, UnpauseTopic, PauseChannel, UnpauseChannel:
		return a.onTopicNodes(ctx, mesh, act, func(ctx context.Context, m *member, _ *NodeResult) error {
			return a.nsqd(m).post(ctx, act.requestURI(), nil, nil)
		})
	case EmptyTopic, EmptyChannel: // each node for itself, so that a home is emptied once
		return a.onTopicNodes(ctx, mesh, act, func(ctx context.Context, m *member, _ *NodeResult) error {
			return a.nsqd(m).post(ctx, act.requestURI("scope", "local"), nil, nil)
		})
	case Tombstone, Untombstone:
		return a.tombstone(ctx, mesh, act)
	case Requeue, ReleaseMessage, Move, MoveWaiting, DropWaiting, SendBack:
		return a.takeMessages(ctx, mesh, act)
	case Replay:
		return a.replay(ctx, mesh, act), nil
	case SetPolicy, ChangePolicy, DeletePolicy:
		return a.changePolicy(ctx, mesh, act), nil
	case Publish:
		if act.Defer > 0 {
			more = []string{"defer", strconv.FormatInt(act.Defer.Milliseconds(), 10)}
		}
	case DrainNode:
		more = []string{"stay", "true"}
	case Disconnect:
		more = []string{"address", act.Client}
	}
	to := mesh.self()
	if len(act.Nodes) == 1 {
		if to = mesh.named(act.Nodes[0]); to == nil {
			return nil, errInvalidNode
		}
	}
	if act.Kind == ForgetNode {
		return a.onLookupd(ctx, mesh, act, nil, "", "node", to.ID), nil
	}
	body, _ := act.message() // only publishing needs one, and it has been checked
	return runOnEach(ctx, memberList{to}, func(ctx context.Context, m *member, _ *NodeResult) error {
		return a.nsqd(m).post(ctx, act.requestURI(more...), body, nil)
	}), nil
}

// nodeFunc performs an action on one member. It may set the result's text and message count.
type nodeFunc func(context.Context, *member, *NodeResult) error

// runOnEach calls do concurrently for every reachable member; unreachable members get an error result.
func runOnEach(ctx context.Context, members memberList, do nodeFunc) []NodeResult {
	all := make([]NodeResult, len(members))
	for i, r := range ask(members, func(m *member) (*NodeResult, error) {
		r := &NodeResult{Node: m.Name, Address: m.Address, Away: !m.reachable(), stock: m.Stock}
		switch {
		case r.Away:
			r.err = m.unreachableError()
		case m.lacksPort():
			r.err = fmt.Errorf("node %s has no HTTP port", m.TCPAddress)
		default:
			r.err = do(ctx, m, r)
		}
		return r, nil
	}) {
		all[i] = *r.value
		all[i].OK, all[i].TookMs = r.value.err == nil, milliseconds(r.took)
	}
	return all
}

func (m *member) lacksPort() bool { return m.reachable() && m.Address == "" && !m.Self }

// onTopicNodes calls do for the nodes that the action names or, if it names none, for those that have the topic. In the second case a
// node that answers 404, such as one without the channel, is left out of the results.
func (a *Admin) onTopicNodes(ctx context.Context, mesh memberList, act Action, do nodeFunc) ([]NodeResult, error) {
	targets, err := mesh.targets(act.Topic, act.Nodes)
	if err != nil {
		return nil, err
	}
	if len(act.Nodes) > 0 {
		return runOnEach(ctx, targets, do), nil
	}
	if actions[act.Kind].meshWide || act.Kind == CreateChannel { // the mesh tells them
		targets = slices.DeleteFunc(targets, (*member).lacksPort)
	}
	if actions[act.Kind].meshWide && !slices.ContainsFunc(targets, (*member).reachable) { // this node propagates it to the unreachable ones
		targets = append(targets, mesh.self())
	}
	all := slices.DeleteFunc(runOnEach(ctx, targets, do), func(r NodeResult) bool { return hasStatus(r.err, http.StatusNotFound) })
	if !slices.ContainsFunc(all, func(r NodeResult) bool { return !r.Away }) {
		return nil, errNothingToDo
	}
	return all, nil
}

// onLookupd sends an action to this node's own lookupd, which passes it on to the whole mesh.
func (a *Admin) onLookupd(ctx context.Context, mesh memberList, act Action, body []byte, done string, more ...string) []NodeResult {
	return runOnEach(ctx, memberList{mesh.self()}, func(ctx context.Context, m *member, r *NodeResult) error {
		r.Text, r.Lookups = done, true
		return a.own.lookupd.post(ctx, act.requestURI(more...), body, nil)
	})
}

// create registers the name with lookups and creates the topic on the named nodes. If none are named, a channel is created on the
// nodes that have its topic.
func (a *Admin) create(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	known := a.onLookupd(ctx, mesh, act, nil, "known to lookups")
	if !known[0].OK || len(act.Nodes) == 0 && (act.Kind == CreateTopic || !slices.ContainsFunc(mesh, func(m *member) bool { return m.has(act.Topic) && !m.lacksPort() })) {
		return known, nil
	}
	return a.onTopicNodes(ctx, mesh, act, func(ctx context.Context, m *member, r *NodeResult) error {
		topic := Action{Kind: CreateTopic, Topic: act.Topic}
		if err := a.nsqd(m).post(ctx, topic.requestURI(), nil, nil); err != nil || act.Kind == CreateTopic {
			return err
		}
		return a.nsqd(m).post(ctx, act.requestURI(), nil, nil)
	})
}

// remove deletes a topic or channel from lookups, which makes all members delete it. It also calls each node directly, to get a
// result per node.
func (a *Admin) remove(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	if err := a.own.lookupd.get(ctx, "/lookup?topic="+url.QueryEscape(act.Topic), nil); hasStatus(err, http.StatusNotFound) {
		return nil, errNothingToDo
	}
	known := a.onLookupd(ctx, mesh, act, nil, "no longer known to lookups")
	unknown := hasStatus(known[0].err, http.StatusNotFound)
	if !known[0].OK && !unknown { // the catalog has no quorum, so no node may delete it
		return known, nil
	}
	all, err := a.onTopicNodes(ctx, mesh, act, func(ctx context.Context, m *member, r *NodeResult) error {
		err := a.nsqd(m).post(ctx, act.requestURI("scope", "mesh"), nil, nil)
		if !unknown && hasStatus(err, http.StatusNotFound) { // the propagated delete arrived first
			return nil
		}
		return err
	})
	if errors.Is(err, errNothingToDo) && !unknown {
		return known, nil
	}
	return all, err
}

// tombstone hides nodes from the lookups of a topic, or lists them again. Only the node that set a tombstone can remove it, so
// Untombstone goes to all members.
func (a *Admin) tombstone(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	targets, err := mesh.targets(act.Topic, act.Nodes)
	if err != nil {
		return nil, err
	}
	return runOnEach(ctx, targets, func(ctx context.Context, m *member, r *NodeResult) error {
		target := act.requestURI("node", r.Address)
		if act.Kind == Untombstone {
			return a.onLookupds(ctx, mesh, target)
		}
		if err := a.own.lookupd.post(ctx, target, nil, nil); err != nil || !act.Delete {
			return err
		}
		topic := Action{Kind: DeleteTopic, Topic: act.Topic}
		r.Text = "tombstoned, and the topic deleted"
		return a.nsqd(m).post(ctx, topic.requestURI("scope", "local"), nil, nil)
	}), nil
}

// onLookupds posts target to the lookup API of every reachable member.
func (a *Admin) onLookupds(ctx context.Context, mesh memberList, target string) error {
	members := slices.DeleteFunc(slices.Clone(mesh), func(m *member) bool { return !m.Self && (m.lookup == "" || !m.reachable()) })
	var all []error
	for _, r := range runOnEach(ctx, members, func(ctx context.Context, m *member, r *NodeResult) error {
		return a.lookupd(m).post(ctx, target, nil, nil)
	}) {
		if r.err != nil {
			all = append(all, fmt.Errorf("lookups of %s: %w", r.Node, r.err))
		}
	}
	return errors.Join(all...)
}

// takeMessages requeues, moves, drops or sends back messages that are in flight or waiting.
func (a *Admin) takeMessages(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	more := append([]string{"client", act.Client, "to", act.To}, originLimits(ctx, &act)...)
	for _, id := range act.IDs {
		more = append(more, "id", id)
	}
	return a.onTopicNodes(ctx, mesh, act, func(ctx context.Context, m *member, r *NodeResult) error {
		var taken api.Affected
		err := a.nsqd(m).post(ctx, act.requestURI(more...), nil, &taken)
		r.Messages = int64(taken.Messages)
		r.Text = actions[act.Kind].done + " " + Plural(r.Messages, "message")
		if taken.Withheld {
			r.Text += " (" + LettersWithheld + ")"
		}
		return err
	})
}

// summarize sets the text of each node's result and the overall summary, and completes the plan.
func (r *Result) summarize() {
	spec, all, failed := actions[r.Action.Kind], len(r.Nodes), 0
	var messages, skipped int64
	for i := range r.Nodes {
		n := &r.Nodes[i]
		messages, skipped = messages+n.Messages, skipped+n.skipped
		if n.err == nil {
			n.Text = cmp.Or(n.Text, spec.done)
			continue
		}
		failed++
		n.Text = n.err.Error()
		if spec.meshWide && n.Away && !n.stock {
			n.Text += "; it will apply this when it returns"
		}
	}
	r.OK = failed == 0
	if !slices.ContainsFunc(r.Nodes, func(n NodeResult) bool { return n.OK || errors.Is(n.err, errTimeout) }) { // nothing was taken away
		r.Plan = api.Plan{}
	}
	switch act := &r.Action; act.Kind {
	case DropWaiting:
		r.Plan = act.dropped(int(messages))
	case Replay:
		r.Plan = api.Replay{Skipped: skipped}.Plan(act.Topic, act.Channel)
		spec.done, messages = replayText(messages, skipped), 0
	}
	switch {
	case r.OK && all == 1 && spec.about == ofPattern:
		r.Summary, r.Policy = r.Nodes[0].Text, r.Nodes[0].policy
		r.Plan = r.Policy.Plan()
	case r.OK && all == 1:
		r.Summary = r.Nodes[0].Text + " on " + r.Nodes[0].Node
	case r.OK && messages > 0:
		r.Summary = spec.done + " " + Plural(messages, "message")
	case r.OK:
		r.Summary = fmt.Sprintf("%s on %d nodes", spec.done, all)
	case all == 1:
		r.Summary = "failed on 1 node"
	case failed == all:
		r.Summary = fmt.Sprintf("failed on all %d nodes", all)
	default:
		r.Summary = fmt.Sprintf("%s on %d of %d nodes, failed on %d", spec.done, all-failed, all, failed)
	}
	if i := slices.IndexFunc(r.Nodes, func(n NodeResult) bool { return !n.OK }); i >= 0 {
		r.Summary += fmt.Sprintf(" (%s: %s)", r.Nodes[i].Node, r.Nodes[i].Text)
	}
}

// ErrNotRetained is returned for a replay of a topic that retains no finished messages.
var ErrNotRetained = errors.New("The topic keeps no finished messages. To deliver them again, set a policy with retain or retain-bytes for it.")

// PreviewReplay returns the effect of moving a channel to a point in its topic's history, without moving it.
func (a *Admin) PreviewReplay(ctx context.Context, topic, channel, from string) (answer api.Replay, err error) {
	act := Action{Kind: Replay, Topic: topic, Channel: channel}
	if err = a.own.lookupd.post(ctx, act.requestURI("from", from, "preview", "true"), nil, &answer); hasStatus(err, http.StatusConflict) {
		err = ErrNotRetained
	}
	return answer, err
}

// replay moves a channel to a point in its topic's history. The local lookupd forwards the request to the other nodes.
func (a *Admin) replay(ctx context.Context, mesh memberList, act Action) (all []NodeResult) {
	var answer api.Replay
	own := runOnEach(ctx, memberList{mesh.self()}, func(ctx context.Context, _ *member, _ *NodeResult) error {
		return a.own.lookupd.post(ctx, act.requestURI("from", act.From), nil, &answer)
	})
	for _, n := range answer.Nodes {
		one := own[0]
		if m := mesh.named(n.Node); m != nil {
			one.Node, one.Address = m.Name, m.Address
		}
		one.Messages, one.skipped, one.Text = n.Again, n.Skipped, replayText(n.Again, n.Skipped)
		if n.Error != "" {
			one.OK, one.err = false, errors.New(n.Error)
		}
		all = append(all, one)
	}
	if all == nil { // it failed
		return own
	}
	return all
}

func replayText(again, skipped int64) string {
	text := "redelivering " + Plural(again, "message")
	if skipped > 0 {
		text += ", skipped " + Plural(skipped, "message")
	}
	return text
}
