package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Preview returns what an action would take away, such as messages, and changes nothing. It needs the same rights as
// Do.
func (a *Admin) Preview(ctx context.Context, act Action) (*Result, error) {
	mesh, err := a.admit(ctx, &act, &memberResolver{Admin: a})
	if err != nil {
		return nil, err
	}
	p := a.preview(ctx, mesh, act, previewDeadline(ctx), func(p *planner) {
		ctx, cancel := context.WithTimeout(ctx, max(a.Timeout, actionTimeout))
		defer cancel()
		if plan := actions[act.Kind].plan; plan != nil {
			plan(p, ctx)
		} else if act.dropsQueue() {
			actions[act.Kind].planDrops(p, ctx, p.countQueue(ctx))
		}
	})
	if p.refused != nil {
		return nil, asAPIError(p.refused)
	}
	r := &Result{Action: act, OK: true, Nodes: append([]NodeResult{}, p.results...), Plan: p.plan, Policy: p.changed}
	r.Summary = cmp.Or(strings.Join(r.Plan.Warnings(), "; "), "nothing is lost")
	return r, nil
}

// previewDeadline returns until when a preview waits for leaders. Only that of a command does: a page names the gap.
func previewDeadline(ctx context.Context) time.Time {
	return time.Now().Add(keepIf(freshCacheOf(ctx) != nil, LeaderWait))
}

// preview calls work with a new planner, and again until the deadline if a journal has changed its leader meanwhile.
// The plan says what the last count may have missed.
func (a *Admin) preview(ctx context.Context, mesh memberList, act Action, deadline time.Time, work func(*planner)) *planner {
	sumsNodes := act.dropsQueue() || act.Kind == Retry || (act.Kind == DropWaiting && len(act.IDs) == 0)
	if !sumsNodes { // it searches, or asks one node for the whole mesh, and those answers name their own gaps
		p := a.newPlanner(act, mesh)
		work(p)
		return p
	}
	for {
		check := a.awaitLeaders(ctx, mesh, act, deadline)
		p := a.newPlanner(act, check.mesh)
		work(p)
		missed := check.missed(ctx, append(unansweredIn(p.results), p.silent...))
		if !missed.areExpected() || !time.Now().Before(deadline) || !sleep.For(ctx, leaderPause) {
			p.noteMissed(missed.gaps)
			return p
		}
		mesh = check.mesh
	}
}

// noteMissed adds to a preview the journals that it may have missed. It also lists the nodes that drain, because a
// batch may leave one after its target has counted.
func (p *planner) noteMissed(gaps api.UncountedStores) {
	if p.act.Kind == Retry && len(gaps) > 0 {
		p.results = failMissed(p.results, gaps)
		p.refused = keepIf(!errors.Is(p.refused, errNothingToDo), p.refused)
	}
	said := strings.Join(p.plan.Doubts, "\n")
	gaps = slices.DeleteFunc(gaps, func(s api.UncountedStore) bool { return strings.Contains(said, s.String()) })
	p.plan.Add(api.Plan{Doubts: gaps.Warnings()})
	for _, m := range p.nodes {
		if m.Draining && m.reachable() && m.hasTopic(p.act.Topic) {
			p.plan.Add(api.Plan{Uncounted: []string{m.Name}})
		}
	}
}

// asAPIError converts a node's refusal into an error that is shown to the user with the same status. Other errors are
// unchanged.
func asAPIError(err error) error {
	if errors.Is(err, ErrNotRetained) {
		return &apiError{http.StatusConflict, "NOT_RETAINED: " + err.Error()}
	}
	if refused, ok := errors.AsType[*nodehttp.StatusError](err); ok {
		return &apiError{refused.Status, refused.Text()}
	}
	return err
}

// planner works out the plan of one action: the messages that it drops, and the guarantees that it
// ends. It serves both the preview and the audit log.
type planner struct {
	a   *Admin
	act Action

	// nodes are those whose messages are to be counted. It begins with all that the action concerns,
	// and steps narrow it.
	nodes memberList

	// replicaNodes are further nodes, which lack the topic but may have a replica with its messages.
	replicaNodes memberList

	plan api.Plan

	// silent names those of the nodes that are up, and have not sent their counters.
	silent []string

	// counted holds the counters of a queue that is deleted or emptied: first those of nodes that give
	// no report, and after actualPlan all.
	counted api.Dropped

	// consumers counts those that a delete disconnects.
	consumers int64

	// changed is the preview of a change of a policy, and nil for other actions.
	changed *api.PolicyChange

	// results says what each node would do. Only the preview of a retry has them.
	results []NodeResult

	// refused is the reason why the action would fail, or nil.
	refused error
}

// newPlanner returns a planner, which works out what an action takes away. It looks at the nodes that the action names
// or, if it names none, at all that may have its topic.
func (a *Admin) newPlanner(act Action, mesh memberList) *planner {
	p := &planner{a: a, act: act, plan: act.Kind.Plan()}
	if len(act.Nodes) > 0 {
		p.nodes, _ = mesh.targets(act.Topic, act.Nodes) // admit has checked the names
	} else {
		p.nodes = filter(mesh, func(m *member) bool { return m.Self || !m.reachable() || m.hasTopic(act.Topic) })
		p.replicaNodes = filter(mesh.withoutStock(), func(m *member) bool { return !m.Sidecar && !slices.Contains(p.nodes, m) })
	}
	return p
}

// countTimeout is how long a change waits for countBeforehand. A slower node is listed as uncounted.
const countTimeout = 500 * time.Millisecond

// countBeforehand counts, for the audit log, the losses that no node will report after the action, such as the messages
// of stock nsqds.
func (p *planner) countBeforehand(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, countTimeout)
	defer cancel()
	p.nodes, p.replicaNodes = slices.DeleteFunc(p.nodes, p.a.reportsDrops), nil
	if spec := actions[p.act.Kind]; spec.unreported && p.a.InNode() { // only a node writes an audit log
		spec.plan(p, ctx)
	} else if p.act.dropsQueue() && len(p.nodes) > 0 {
		p.counted = p.countQueue(ctx)
	}
}

// actualPlan returns what a performed action has taken away, for the audit log, by adding up the reports of the nodes. It
// is empty if the action surely failed everywhere; a call that timed out may have succeeded.
func (p *planner) actualPlan(ctx context.Context, nodes ...NodeResult) api.Plan {
	var messages, skipped int64
	mayBeDone := false
	for i := range nodes {
		n := &nodes[i]
		mayBeDone = mayBeDone || n.err == nil || errors.Is(n.err, errTimeout) || n.dropped.Topics != nil
		messages, skipped = messages+n.Messages, skipped+n.skipped
		p.counted.Add(n.dropped)
		if n.note != "" {
			p.plan.Notes = append(p.plan.Notes, n.note)
		}
		n.dropped = api.Dropped{} // the counters are too large for the audit log
	}
	switch {
	case !mayBeDone:
		return api.Plan{}
	case nodes[0].policy != nil:
		return nodes[0].policy.Plan()
	case p.act.Kind == PauseTopic, p.act.Kind == PauseChannel:
		p.planPause(ctx)
	case p.act.Kind == Replay, skipped > 0:
		return api.Replay{Skipped: skipped}.Plan(p.act.Topic, p.act.Channel)
	case p.act.Kind == DropWaiting && len(p.act.IDs) == 0:
		p.countLost(p.act.Topic, p.act.Channel, api.Waiting, messages)
	case p.act.Kind == DropWaiting: // chosen messages may be in any state
		p.countLost(p.act.Topic, p.act.Channel, "", messages)
	case p.act.dropsQueue():
		p.plan.Add(api.Plan{Uncounted: p.counted.Uncounted, Doubts: p.counted.UncountedStores.Warnings()})
		actions[p.act.Kind].planDrops(p, ctx, p.counted)
	}
	return p.plan
}

// dropsQueue reports whether the action deletes or empties a topic or channel.
func (act *Action) dropsQueue() bool {
	return actions[act.Kind].planDrops != nil && (act.Kind != Tombstone || act.Delete)
}

// planPolicy asks this node what a change of a policy would take away, or why it would be refused.
func (p *planner) planPolicy(ctx context.Context) {
	c := p.act.policyChange()
	p.changed = new(api.PolicyChange)
	target := "/policy/preview" + Query("pattern", c.Pattern, "action", string(c.Verb))
	p.refused = p.a.own.lookupd.post(ctx, target, c.Body(), p.changed)
	p.plan = p.changed.Plan()
}

// planReplay asks the nodes how many undelivered messages a replay would skip, or why they would refuse it.
func (p *planner) planReplay(ctx context.Context) {
	moved, err := p.a.PreviewReplay(ctx, p.act.Topic, p.act.Channel, p.act.From)
	p.plan = moved.Plan(p.act.Topic, p.act.Channel)
	p.refused = err
}

// countOn gets target from the nodes, bypassing the cache. The plan lists those that fail to answer as uncounted,
// if they are among p.nodes.
func countOn[T any](ctx context.Context, p *planner, nodes memberList, target string) iter.Seq2[*member, *T] {
	all := ask(nodes, func(m *member) (*T, error) {
		if err := m.unreachableError(); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, p.a.cacheOf(ctx).timeoutFor(m))
		defer cancel()
		answer := new(T)
		return answer, p.a.nsqd(m).get(ctx, target, answer)
	})
	for _, r := range all {
		if r.err != nil && slices.Contains(p.nodes, r.member) {
			p.plan.Add(api.Plan{Uncounted: []string{r.member.Name}})
			if r.member.reachable() {
				p.silent = append(p.silent, r.member.Name)
			}
		}
	}
	return all.answered()
}

// topics returns each node's part of the action's topic, or of all topics, with the channels that the action concerns.
// The plan says so if their counters may be incomplete.
func (p *planner) topics(ctx context.Context) (all []api.Topic) {
	var uncounted api.UncountedStores
	target := statsTarget + "&include_mem=false&topic=" + url.QueryEscape(p.act.Topic)
	for m, s := range countOn[api.Stats](ctx, p, slices.Concat(p.nodes, p.replicaNodes), target) {
		all = append(all, s.Topics...)
		uncounted = append(uncounted, s.Uncounted.Of(p.act.Topic, p.act.Channel).On(m.Name)...)
	}
	p.plan.Add(api.Plan{Doubts: uncounted.Warnings()})
	isMoving := func(t api.Topic) bool { return t.Name == p.act.Topic && t.Move != nil && t.Move.Obstacle == "" }
	if slices.ContainsFunc(all, isMoving) { // the last step of a move hides the messages on both sides
		p.plan.Add(api.Plan{Doubts: []string{"messages of " + p.act.Topic + " are moving to another journal, so some may not be counted"}})
	}
	return p.withAffectedChannels(all)
}

// withAffectedChannels removes the channels that the action does not concern.
func (p *planner) withAffectedChannels(topics []api.Topic) []api.Topic {
	for i := range topics {
		topics[i].Channels = slices.DeleteFunc(slices.Clone(topics[i].Channels), func(c api.Channel) bool {
			if p.act.Channel != "" {
				return c.Name != p.act.Channel
			}
			return names.Tail(c.Name) // the channel of a tail command has only copies
		})
	}
	return topics
}

// rules returns the policies of a topic, or all. A stock nsqd has none.
func (p *planner) rules(ctx context.Context, topic string) policy.Rules {
	var answer policyAnswer
	_ = p.a.own.nsqd.get(ctx, "/policy"+Query("topic", topic), &answer)
	return policy.NewRules(answer.Rules)
}

func (p *planner) countLost(topic, channel, state string, n int64) {
	p.plan.AddDrop(api.Drop{Topic: topic, Channel: channel, State: state, Messages: n})
}

func (p *planner) countLostChannel(topic string, c *api.Channel) {
	p.countLost(topic, c.Name, api.Waiting, c.Depth)
	p.countLost(topic, c.Name, api.InFlight, c.InFlight)
	p.countLost(topic, c.Name, api.Deferred, c.Deferred)
}

// labelDeadLetters shows the plan's waiting messages as dead letters, if the action's topic is a dead-letter topic.
func (p *planner) labelDeadLetters(ctx context.Context) {
	if len(p.plan.Drops) == 0 || !slices.Contains(p.rules(ctx, "").DeadLetterTopics(), p.act.Topic) {
		return
	}
	for i := range p.plan.Drops {
		if d := &p.plan.Drops[i]; d.State == api.Waiting {
			d.State = api.Dead
		}
	}
}

// planDelete adds to the plan what deleting a queue with these counters loses: messages, consumers and the ids of dedupe.
func (p *planner) planDelete(ctx context.Context, d api.Dropped) {
	var ids int64
	topic, whole := p.act.Topic, p.act.Channel == ""
	for _, t := range p.withAffectedChannels(d.Topics) {
		for i := range t.Channels {
			p.countLostChannel(topic, &t.Channels[i])
			p.consumers += t.Channels[i].ClientCount
		}
		if whole {
			p.countLost(topic, "", api.Waiting, t.Depth)
			ids += t.RememberedIDs
		}
	}
	p.labelDeadLetters(ctx)
	p.countLost(topic, "", api.Retained, d.Retained)
	if p.consumers > 0 {
		p.plan.Ends = append(p.plan.Ends, fmt.Sprintf("this disconnects %s of %s", Plural(p.consumers, "consumer"), p.act.queue()))
	}
	if p.act.Kind == DeleteTopic {
		p.noteLastingSchedule(p.rules(ctx, topic), topic)
	}
	if ids > 0 {
		p.plan.Ends = append(p.plan.Ends, fmt.Sprintf("%s forgets %s of dedupe, so repeats of those publishes are stored again", topic, Plural(ids, "id")))
	}
}

// noteLastingSchedule says how to end the schedule of a topic that is deleted, if it has one.
func (p *planner) noteLastingSchedule(rules policy.Rules, topic string) {
	if rules.For(topic).Schedule == "" {
		return
	}
	advice := fmt.Sprintf("`nsqmesh policy unset %s schedule` ends it", topic)
	if rules.InFile(topic)[policy.ScheduleSetting] != "" {
		advice = "to end it, remove it from the config file of each node"
		if rules.Of(topic)[policy.ScheduleSetting] != "" {
			advice += fmt.Sprintf(", and run `nsqmesh policy unset %s schedule`", topic)
		}
	}
	p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("the schedule of %s stays, and may create it again; %s", topic, advice))
}

// countQueue returns what the nodes would report if they deleted or emptied the queue now.
func (p *planner) countQueue(ctx context.Context) api.Dropped {
	topic := p.act.Topic
	empties := p.act.Kind == EmptyTopic || p.act.Kind == EmptyChannel
	if empties {
		p.nodes = filter(p.nodes, (*member).reachable) // the action never reaches a node that is down
	}
	all := api.Dropped{Topics: p.topics(ctx)}
	limits := p.rules(ctx, topic).For(topic)
	retains := limits.Retain != 0 || limits.RetainBytes != 0
	deletesTopic := !empties && p.act.Channel == ""
	if !retains || !deletesTopic {
		return all // measuring a disk is expensive
	}
	for _, d := range countOn[api.Disk](ctx, p, p.nodes.withoutStock(), "/disk"+Query("topic", topic)) {
		for _, t := range d.Topics {
			if t.Topic == topic {
				all.Retained += t.RetainedMessages
			}
		}
	}
	return all
}

// planEmpty adds the messages that emptying drops to the plan. For a topic, it notes that the channels keep theirs.
func (p *planner) planEmpty(ctx context.Context, d api.Dropped) {
	kept, total := map[string]bool{}, int64(0)
	for _, t := range p.withAffectedChannels(d.Topics) {
		if p.act.Kind == EmptyTopic {
			p.countLost(t.Name, "", api.Waiting, t.Depth)
		}
		for i := range t.Channels {
			c := &t.Channels[i]
			if p.act.Kind == EmptyChannel {
				p.countLostChannel(t.Name, c)
			} else if unfinished(c) > 0 {
				kept[t.Name+"/"+c.Name] = true
				total += unfinished(c)
			}
		}
	}
	p.labelDeadLetters(ctx)
	if total > 0 {
		note := fmt.Sprintf("the channels keep %s: to drop those, empty %s", Plural(total, "message"), JoinNames(slices.Sorted(maps.Keys(kept))))
		p.plan.Notes = append(p.plan.Notes, note)
	}
}

// maxSearchedIDs is the number of ids up to which a preview searches for each message.
const maxSearchedIDs = 20

// planDropWaiting adds the messages with the action's ids to the plan or, without ids, all waiting messages.
func (p *planner) planDropWaiting(ctx context.Context) {
	topic, channel := p.act.Topic, p.act.Channel
	switch ids := len(p.act.IDs); {
	case ids > maxSearchedIDs:
		p.countLost(topic, channel, "", int64(ids))
	case ids > 0:
		for _, c := range p.act.chosen() {
			p.countLostByID(ctx, c)
		}
	default:
		p.nodes = filter(p.nodes, (*member).reachable) // the action never reaches a node that is down
		for _, t := range p.topics(ctx) {
			if channel == "" {
				p.countLost(topic, "", api.Waiting, t.Depth)
			} else if len(t.Channels) > 0 {
				p.countLost(topic, channel, api.Waiting, t.Channels[0].Depth)
			}
		}
	}
	p.labelDeadLetters(ctx)
	if channel != "" && len(p.act.IDs) > 0 && !p.rules(ctx, topic).For(topic).JobField().IsZero() {
		p.plan.Notes = append(p.plan.Notes, "a dropped job stays due in the other channels; a cancel removes it from all")
	}
}

// countLostByID searches for the message with an id, and counts it among those that the action would lose.
func (p *planner) countLostByID(ctx context.Context, c chosenMessage) {
	if state, mayExist := p.stateOf(ctx, c); mayExist {
		p.countLost(p.act.Topic, p.act.Channel, state, 1)
	} else {
		p.plan.Notes = append(p.plan.Notes, p.act.queue()+" has no message "+c.id)
	}
}

// stateOf searches the action's queue for the message with an id. The state is "" if the search has not found it.
func (p *planner) stateOf(ctx context.Context, c chosenMessage) (state string, mayExist bool) {
	topic, channel := p.act.Topic, p.act.Channel
	var found api.Found
	err := p.a.own.lookupd.get(ctx, "/messages/find"+Query("topic", topic, "channel", channel, "id", c.id, "no_jobs", "true"), &found)
	for _, m := range found.Messages {
		for _, location := range m.Places {
			if m.Topic == topic && c.matches(&m) && location.Channel == channel && location.State != api.Retained {
				return location.State, true
			}
		}
	}
	return "", err != nil || !SearchedAll(&found)
}

// planMove adds to the plan what messages lose in another topic: safety, their delays, and their place as jobs.
func (p *planner) planMove(ctx context.Context) {
	rules := p.rules(ctx, "")
	from, to := rules.For(p.act.Topic), rules.For(p.act.To)
	if names.Ephemeral(p.act.To) || to.Safety() < from.Safety() {
		p.plan.Ends = append(p.plan.Ends, fmt.Sprintf("%s stores the messages less safely than %s", p.act.To, p.act.Topic))
	}
	p.planLostDelays(ctx)
	p.plan.Notes = append(p.plan.Notes, OverflowWarnings(rules, p.act.To)...) // as a note, it makes no command ask
	if !from.Replace.IsZero() {
		p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("a cancel or reschedule in %s no longer reaches a job that was moved", p.act.Topic))
	}
	if !from.Unique.IsZero() {
		p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("a job that was moved frees its id in %s, and a cancel there no longer reaches it", p.act.Topic))
	}
	if !to.Unique.IsZero() {
		p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("a moved message runs even if a job of %s has its id, or that was cancelled there", p.act.To))
	}
	if !to.Replace.IsZero() {
		p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("a moved message replaces no job of %s, and runs even if its id was cancelled there", p.act.To))
	}
}

// planLostDelays warns if a move takes deferred messages, and adds a note if it may.
func (p *planner) planLostDelays(ctx context.Context) {
	var deferred int64
	tooMany := len(p.act.IDs) > maxSearchedIDs
	unsure := tooMany || p.act.Channel == "" // in the topic itself, a message with a delay counts as waiting
	for _, c := range keepIf(!tooMany, p.act.chosen()) {
		state, mayExist := p.stateOf(ctx, c)
		if state == api.Deferred {
			deferred++
		}
		unsure = unsure || (state == "" && mayExist)
	}
	switch {
	case deferred > 0:
		p.plan.Ends = append(p.plan.Ends, fmt.Sprintf("this ends the delay of %s, which %s delivers at once", Plural(deferred, "message"), p.act.To))
	case unsure:
		p.plan.Notes = append(p.plan.Notes, "a message with a delay loses it, and is delivered at once")
	}
}

// planDrain adds to the plan what a drain loses: the messages of ephemeral queues, and replicas that no other node can take.
func (p *planner) planDrain(ctx context.Context) {
	p.planLastVote(ctx)
	var ephemeral int64
	for _, t := range p.topics(ctx) {
		if !names.Ephemeral(t.Name) {
			t = api.Topic{Channels: filter(t.Channels, func(c api.Channel) bool { return names.Ephemeral(c.Name) })}
		}
		ephemeral += unfinishedInTopic(&t)
	}
	if ephemeral > 0 {
		text := "ephemeral topics and channels are not moved: the node drops their " + Plural(ephemeral, "message") + " when it stops"
		p.plan.AddDrop(api.Drop{Messages: ephemeral, Text: text})
	}
	if !slices.ContainsFunc(p.rules(ctx, ""), func(r policy.Rule) bool { return r.Policy["replicas"] != "" }) { // avoid asking every node
		return
	}
	if s, err := p.a.wholeState(ctx); err == nil {
		p.plan.Ends = append(p.plan.Ends, s.DrainWarnings(p.act.Nodes[0])...)
	}
}

// planLastVote warns if the catalog group cannot do without the node that is drained.
func (p *planner) planLastVote(ctx context.Context) {
	members, group, err := p.a.membersAndCatalog(ctx)
	if m := members.named(p.act.Nodes[0]); err == nil && m != nil && isLastServer(group, m.ID) {
		p.plan.Ends = append(p.plan.Ends, m.Name+" is the only voter of the catalog group, and there is no spare: "+
			"creates, deletes and pauses fail without it, unless another node has --raft-bootstrap-expect")
	}
}

// planForget works out what is lost if the mesh forgets a node that is down, going by the node's last known counters.
func (p *planner) planForget(ctx context.Context) {
	s, err := p.a.wholeState(ctx)
	if err != nil {
		p.plan.Uncounted = p.act.Nodes
		return
	}
	m := s.members.toForget(p.act.Nodes[0])
	if m == nil { // a node that left without messages is not listed
		return
	}
	if m.reachable() {
		p.plan.Notes = []string{m.Name + " counts as alive, and only a node that is down can be forgotten"}
		return
	}
	risk := s.riskOf(m)
	p.plan.Uncounted = []string{m.Name} // it may have taken messages since it was last seen
	p.plan.Doubts = risk.Uncounted.Warnings()
	var topics []string
	for _, t := range risk.Topics {
		if t.OnDisk+t.InMemory > 0 {
			topics = append(topics, t.Topic)
		}
	}
	if n := risk.OnDisk + risk.InMemory; n > 0 {
		text := fmt.Sprintf("this gives up %s of %s that only %s had when it was last seen", Plural(n, "message"), theTopics(topics), m.Name)
		p.plan.AddDrop(api.Drop{Messages: n, Text: text})
	}
	if homes := risk.HomeOf; len(homes) > 0 {
		p.plan.Ends = []string{fmt.Sprintf("%s is the home of %s: order by key, dedupe, replace and unique no longer cover what it has stored", m.Name, theTopics(homes))}
	}
}

// queue returns the name of the action's topic or channel.
func (act *Action) queue() string { return strings.TrimSuffix(act.Topic+"/"+act.Channel, "/") }

// Account returns the summary of an action, followed by the warnings about losses that it does not already contain.
func (r *Result) Account() string {
	all := []string{r.Summary}
	for _, warning := range r.Plan.Warnings() {
		if !strings.Contains(r.Summary, warning) {
			all = append(all, warning)
		}
	}
	return strings.Join(all, "; ")
}

// Err returns the reasons for which nodes have failed, or nil. It leaves out the nodes that are down, or that get the
// change from others.
func (r *Result) Err() (failed error) {
	if r.Complete && r.Action.isPropagated() {
		return nil
	}
	for _, n := range r.Nodes {
		if !n.OK && !n.Away {
			failed = errors.Join(failed, fmt.Errorf("%s: %s", n.Node, n.Text))
		}
	}
	return failed
}

// Plan returns the warnings that every action of this kind has, whatever the state of the mesh.
func (k Kind) Plan() api.Plan { return api.Plan{Ends: fixedWarnings[k]} }

var fixedWarnings = map[Kind][]string{
	RaftOff:        {"creates, deletes and pauses no longer have one order: in a partition, each side decides for itself"},
	RaftRemove:     {"the catalog group has one server less, and may survive fewer failures"},
	RecoverRaft:    {"creates, deletes, pauses and policies that only the other voters had are lost"},
	DiscardRaft:    {"this node forgets its votes and its log, so the catalog group needs a majority without it"},
	DiscardCatalog: {"this node forgets the catalog group and all that it has decided"},
	RecoverJournal: {"messages that only the other replicas had are lost, and finished ones may be delivered again"},
	LeaveMesh: {"this node forgets its mesh and what that has decided",
		"the policies of its next mesh replace its own for the same patterns, so set retain there first"},
}
