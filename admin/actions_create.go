package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/names"
)

// create registers the name with lookups and creates the topic on the named nodes. If none are named, a channel is created on the
// nodes that have its topic, and a topic that no permanent node has is created on one.
func (a *Admin) create(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	existed := !act.asNsqadmin && a.exists(ctx, mesh, act)
	all := a.onLookupd(ctx, mesh, act, "known to lookups")
	if a.lacksLookupd() && hasStatus(all[0].err, http.StatusNotFound) { // a new name has no place to be stored
		all[0].err = errNoLookupd
	}
	if !all[0].OK {
		return all, nil
	}
	createOn := func(ctx context.Context, m *member, _ *NodeResult) error {
		topic := Action{Kind: CreateTopic, Topic: act.Topic}
		err := a.nsqd(m).post(ctx, topic.requestURI(), nil, nil)
		if err == nil && act.Kind == CreateChannel {
			err = a.nsqd(m).post(ctx, act.requestURI(), nil, nil)
		}
		if err == nil {
			a.awaitNewTopic(m, act.Topic)
		}
		return err
	}
	topicIsOnNode := slices.ContainsFunc(mesh, func(m *member) bool { return m.hasTopic(act.Topic) && !m.lacksHTTPPort() })
	if len(act.Nodes) > 0 || (act.Kind == CreateChannel && topicIsOnNode) {
		var err error
		if all, err = a.onTopicNodes(ctx, mesh, act, createOn); err != nil {
			return nil, err
		}
	}
	if first := a.firstNode(ctx, mesh, act); first != nil {
		if err := createOn(ctx, first, nil); err != nil { // the name exists all the same
			all[0].note = fmt.Sprintf("lookups may name no node for %s until it is used, because %s failed to create it: %v", act.Topic, first.Name, err)
		}
	}
	for i := range all {
		n := &all[i]
		if !existed || !n.OK {
			continue
		}
		if len(act.Nodes) > 0 && slices.ContainsFunc(mesh, func(m *member) bool { return m.Name == n.Node && !m.hasTopic(act.Topic) }) {
			n.Text = "it existed already, and is now also"
		} else {
			n.Text, n.unchanged = "it existed already", true
		}
	}
	return all, nil
}

// exists reports whether a node has the topic of an action, and lookups know its channel, if it names one.
func (a *Admin) exists(ctx context.Context, mesh memberList, act Action) bool {
	isOnNode := slices.ContainsFunc(mesh, func(m *member) bool { return m.hasTopic(act.Topic) })
	if !isOnNode || act.Channel == "" {
		return isOnNode
	}
	var known struct {
		Channels []string `json:"channels"`
	}
	_ = a.own.lookupd.get(ctx, "/channels"+Query("topic", act.Topic), &known) // if lookups do not answer, the create fails too
	return slices.Contains(known.Channels, act.Channel)
}

// awaitNewTopic waits until this node knows of a topic that an action may have created on another member. The next
// action chooses its nodes by that, and may come sooner than gossip.
func (a *Admin) awaitNewTopic(m *member, topic string) {
	if a.CatchUp != nil && !m.Self && !m.Stock && !m.hasTopic(topic) {
		a.CatchUp(m.ID, topic)
	}
}

// firstNode returns the permanent node on which a create puts its topic, or nil if it needs none. A consumer whose
// lookup names no node waits for its next lookup, by default for a minute. One node is enough, because the relay brings
// it the messages of the others.
func (a *Admin) firstNode(ctx context.Context, mesh memberList, act Action) *member {
	ephemeral := names.Ephemeral(act.Topic) || names.Ephemeral(act.Channel) // without a consumer, nothing would remove it
	mayCreateOnNodes := a.Allow(ctx, act.Needs(false)...) == nil            // lookups may be open to more users than nodes are
	if len(act.Nodes) > 0 || act.asNsqadmin || ephemeral || !mayCreateOnNodes {
		return nil
	}
	permanent := filter(mesh.withoutStock(), func(m *member) bool {
		return m.producer != nil && m.reachable() && !m.Sidecar && !m.Draining && !m.isTombstoned(act.Topic)
	})
	if slices.ContainsFunc(permanent, func(m *member) bool { return m.hasTopic(act.Topic) }) {
		return nil
	}
	permanent = slices.DeleteFunc(permanent, (*member).lacksHTTPPort)
	if len(permanent) == 0 {
		return nil
	}
	return permanent[max(slices.Index(permanent, mesh.self()), 0)]
}
