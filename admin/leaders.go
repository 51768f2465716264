package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// This file applies the rule of standing.Claims to the nodes' answers over HTTP. Counters bring their own proof, in the
// journals of /stats. For anything else, a leaderCheck asks for those afterwards.

const (
	// LeaderWait is how long an action or a command waits for the journals of its topics to get their leaders.
	LeaderWait = 5 * time.Second

	// leaderTimeout is how long a node that hangs delays an action on a replicated topic.
	leaderTimeout = time.Second

	leaderPause = 100 * time.Millisecond

	// youngestLeader is how long a leader must have led before work begins. The time that its answer takes to arrive
	// counts against it afterwards, so a younger one would seem to have come too late.
	youngestLeader = 250 * time.Millisecond
)

// leaders says whether the journals of an answer had one leader throughout.
type leaders struct {
	// gaps has an entry for each replica of a journal that had not.
	gaps api.UncountedStores

	// silent names the nodes that are up and have not answered. They may lead those journals.
	silent []string
}

// leadersSince judges the time since began by answers to /stats with journals=true. It finds no gaps beside a node
// that is too old to say what it leads.
func leadersSince(began time.Time, answers replies[statsAnswer]) (l leaders) {
	var claims standing.Claims
	for _, r := range answers {
		switch m := r.member; {
		case m.Stock, !m.reachable():
		case r.err != nil:
			if !m.Sidecar && !m.lacksDocument() {
				l.silent = append(l.silent, m.Name)
			}
		case r.value.Journals == nil:
			return leaders{}
		default:
			for _, j := range r.value.Journals {
				if ms := j.LeadsForMs; ms != nil {
					claims.Add(m.Name, j.Journal, *ms > 0 && *ms >= r.value.at.Sub(began).Milliseconds())
				}
			}
		}
	}
	for m, s := range answers.answered() {
		for _, j := range s.Journals {
			isLeader := j.LeadsForMs != nil && *j.LeadsForMs > 0 // which lists its journal whatever that holds
			if !m.Stock && !isLeader && !claims.Cover(j.Journal) {
				l.gaps = append(l.gaps, l.explain(j.Journal, s, claims).On(m.Name)...)
			}
		}
	}
	return l
}

// explain says why a journal is not covered, as one of its replicas sees it.
func (l leaders) explain(journal string, s *statsAnswer, claims standing.Claims) api.UncountedStores {
	gap := api.UncountedStore{Cause: api.StoreInElection, Journal: journal}
	switch i := slices.IndexFunc(s.Uncounted, isOfJournal(journal)); {
	case claims.Has(journal):
		gap.Error = "it has just changed its leader"
	case i >= 0:
		gap = s.Uncounted[i]
	case len(l.silent) > 0:
		gap.Error = "no answer from " + JoinNames(l.silent)
	}
	return api.UncountedStores{gap}
}

// areExpected reports whether waiting may close a gap.
func (l leaders) areExpected() bool { return len(l.silent) == 0 && hasElection(l.gaps) }

func hasElection(stores api.UncountedStores) bool {
	return slices.ContainsFunc(stores, func(s api.UncountedStore) bool { return s.Cause == api.StoreInElection })
}

// gapsIn returns the journals whose messages a sum of counters may lack, or have twice. It returns none if a node is
// silent, because the answer then lists that node as missing.
func gapsIn(counters replies[statsAnswer]) api.UncountedStores {
	began := time.Now()
	for _, s := range counters.answered() {
		if s.askedAt.Before(began) {
			began = s.askedAt
		}
	}
	l := leadersSince(began, counters)
	return keepIf(len(l.silent) == 0, l.gaps)
}

// gapsSince is gapsIn for a view of one queue that has no such counters, and has begun at the given moment.
func (a *Admin) gapsSince(ctx context.Context, began time.Time, topic, channel string) api.UncountedStores {
	mesh, err := a.recentMembers(ctx)
	c := &leaderCheck{a: a, topic: topic, channel: channel, mesh: mesh}
	if err != nil || !c.mayHaveReplicas(ctx) {
		return nil
	}
	return leadersSince(began, c.ask(ctx, c.mayLead(), leaderTimeout)).gaps
}

// leaderCheck tells which journals some work on a queue may have missed. awaitLeaders begins it, and missed ends it.
type leaderCheck struct {
	a              *Admin
	topic, channel string

	// mesh has the members for the work. They may have changed during the wait.
	mesh memberList

	// before holds the last answers before the work. It is empty if the queue has no replicas.
	before replies[statsAnswer]

	began time.Time
}

// awaitLeaders returns when each journal with messages of an action's queue has a leader, when none is expected, at
// the deadline, or when ctx ends. An action on named nodes says nothing about the mesh, and is not checked.
func (a *Admin) awaitLeaders(ctx context.Context, mesh memberList, act Action, deadline time.Time) *leaderCheck {
	c := &leaderCheck{a: a, topic: act.Topic, channel: act.Channel, mesh: mesh}
	if len(act.Nodes) > 0 || !c.mayHaveReplicas(ctx) {
		return c
	}
	for {
		settled := time.Now().Add(-youngestLeader)
		c.before = c.ask(ctx, c.mayLead(), leaderTimeout)
		if !leadersSince(settled, c.before).areExpected() || !time.Now().Before(deadline) || !sleep.For(ctx, leaderPause) {
			break
		}
		if now, err := a.membersFor(ctx, c.topic); err == nil {
			c.mesh = now
		}
	}
	for m, s := range c.before.answered() {
		if s.Topics != nil && len(s.Journals) > 0 { // lookups may not know yet that a new leader has the topic
			m.addTopic(c.topic)
		}
	}
	c.began = time.Now()
	return c
}

// mayHaveReplicas reports whether the queue's policy has replicas, or this node has some from an earlier policy. It
// asks no other node, so that a silent one delays no other queue.
func (c *leaderCheck) mayHaveReplicas(ctx context.Context) bool {
	if names.Ephemeral(c.topic) || names.Ephemeral(c.channel) || len(c.mayLead()) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	all, err := fetch[policyAnswer](ctx, c.a, c.mesh.self(), c.a.own.nsqd, "/policy") // a dead-letter topic inherits from others
	if err != nil || policy.NewRules(all.Rules).For(c.topic).Replicas > 1 {
		return !hasStatus(err, http.StatusNotFound)
	}
	for _, s := range c.ask(ctx, filter(c.mesh, func(m *member) bool { return m.Self }), leaderTimeout).answered() {
		return slices.ContainsFunc(s.Journals, func(j api.JournalRole) bool { return j.LeadsForMs == nil || *j.LeadsForMs == 0 })
	}
	return false
}

// mayLead returns the members that may have a replica with the topic.
func (c *leaderCheck) mayLead() memberList {
	return filter(c.mesh.withoutStock(), func(m *member) bool { return m.reachable() && (!m.Sidecar || m.hasTopic(c.topic)) })
}

// ask asks nodes about their journals, bypassing the cache. Each gets its usual timeout, or the limit if that is shorter.
func (c *leaderCheck) ask(ctx context.Context, nodes memberList, limit time.Duration) replies[statsAnswer] {
	target := statsTarget + "&include_mem=false&journals=true&" + Params("topic", c.topic, "channel", c.channel).Encode()
	return ask(nodes, func(m *member) (*statsAnswer, error) {
		if m.lacksHTTPPort() {
			return nil, errNoAPI
		}
		ctx, cancel := context.WithTimeout(ctx, min(limit, c.a.cacheOf(ctx).timeoutFor(m)))
		defer cancel()
		answer := new(statsAnswer)
		err := c.a.nsqd(m).get(ctx, target, answer)
		answer.at = time.Now()
		return answer, err
	})
}

// missed returns the journals that have not had one leader since awaitLeaders returned. unanswered names the nodes that
// the work itself reports as silent. Their journals would only repeat that, after another timeout.
func (c *leaderCheck) missed(ctx context.Context, unanswered []string) leaders {
	var all, quick memberList
	for _, r := range c.before {
		if !r.member.Sidecar && slices.Contains(unanswered, r.member.Name) {
			return leaders{}
		}
		all = append(all, r.member)
		if r.err == nil {
			quick = append(quick, r.member)
		}
	}
	l := leadersSince(c.began, c.ask(ctx, quick, actionTimeout))
	if len(quick) < len(all) && (len(l.gaps) > 0 || len(quick) == 0) { // a node that was only slow may lead those journals
		l = leadersSince(c.began, c.ask(ctx, all, actionTimeout))
	}
	return l
}

// failMissed fails the results of the nodes that stand for the journals which an action may have missed. One node with
// a replica stands for each. It keeps what the nodes have done.
func failMissed(nodes []NodeResult, gaps api.UncountedStores) []NodeResult {
	for len(gaps) > 0 {
		name := gaps[0].Node
		own := filter(gaps, func(s api.UncountedStore) bool { return s.Node == name })
		gaps = filter(gaps, func(s api.UncountedStore) bool { return !slices.ContainsFunc(own, isOfJournal(s.Journal)) })
		i := slices.IndexFunc(nodes, func(n NodeResult) bool { return n.Node == name })
		if i < 0 {
			i, nodes = len(nodes), append(nodes, NodeResult{Node: name})
		}
		n, why := &nodes[i], describeMissed(own)
		if n.err != nil {
			why = n.Text + "; " + why
		}
		n.OK, n.Text, n.Status = false, why, cmp.Or(n.Status, http.StatusServiceUnavailable)
		n.err = &nodehttp.StatusError{Status: n.Status, Message: why}
	}
	return nodes
}

// isOfJournal returns a function that reports whether a store is a journal. A disk queue has no id, but neither have
// the replicas of a node that has yet to list them.
func isOfJournal(id string) func(api.UncountedStore) bool {
	return func(s api.UncountedStore) bool { return s.Journal == id && s.Cause != api.StoreUnreadable }
}

// describeMissed says what an action may have missed, and what to do.
func describeMissed(gaps api.UncountedStores) string {
	advice := "try again"
	if !hasElection(gaps) {
		advice = "nsqmesh node risk says what to do"
	}
	return fmt.Sprintf("messages may be left out, because %v; %s", gaps, advice)
}
