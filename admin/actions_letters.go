package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// mayOverflow begins each of OverflowWarnings.
const mayOverflow = "this may lose messages to when-full=drop-oldest: "

// IsOverflowWarning reports whether a text of this node's plan comes from OverflowWarnings.
func IsOverflowWarning(text string) bool { return strings.HasPrefix(text, mayOverflow) }

// OverflowWarnings returns a warning for each of the topics that drops its oldest messages when it gets too many,
// as from a send-back. It does so however many would fit, because publishers may take that room at any time.
func OverflowWarnings(rules policy.Rules, topics ...string) (all []string) {
	for _, topic := range topics {
		if l := rules.For(topic); l.TrimsMoreThan(policy.Limits{}) {
			all = append(all, mayOverflow+fmt.Sprintf("%s drops its oldest ones beyond max-depth=%d on a node", topic, l.MaxDepth))
		}
	}
	return all
}

// OverflowWarnings returns those of a topic under the mesh's policies.
func (s *MeshState) OverflowWarnings(topic string) []string {
	return OverflowWarnings(s.durability.rules, topic)
}

// planSendBack warns if the dead letters may be jobs, because cancels and reschedules do not reach those, and if
// their topics may drop messages for them.
func (p *planner) planSendBack(ctx context.Context) {
	rules := p.rules(ctx, "")
	origins := sync.OnceValue(func() []string { // it takes a search
		topics, areAll := p.findOrigins(ctx)
		if !areAll {
			topics = append(topics, p.possibleOrigins(ctx, rules)...)
		}
		slices.Sort(topics)
		return slices.Compact(topics)
	})
	hasJobs := func(topic string) bool { return !rules.For(topic).JobField().IsZero() }
	if rules.HasJobsIn(p.act.Topic) && (p.act.Topic != policy.DefaultDeadLetters || slices.ContainsFunc(origins(), hasJobs)) {
		p.plan.Ends = append(p.plan.Ends, api.SendBackRevives)
	}
	if slices.ContainsFunc(rules, func(r policy.Rule) bool { return r.Policy["when-full"] != "" }) {
		p.plan.Doubts = append(p.plan.Doubts, OverflowWarnings(rules, origins()...)...)
	}
}

// findOrigins returns the topics to which the user's action sends letters back, as far as one page of a search
// shows. The policies alone cannot tell, because topics may share a dead-letter topic, or have changed theirs.
func (p *planner) findOrigins(ctx context.Context) (topics []string, areAll bool) {
	act := &p.act
	q := Params("topic", act.Topic, "channel", act.Channel, "state", api.Dead, "max", "1000", "no_jobs", "true", "no_bodies", "true")
	if len(act.IDs) == 1 {
		q["id"] = act.IDs
	}
	var found api.Found
	err := p.a.own.lookupd.get(ctx, "/messages/find?"+q.Encode(), &found)
	chosen := act.chosen()
	for _, m := range found.Messages {
		isChosen := len(chosen) == 0 || slices.ContainsFunc(chosen, func(c chosenMessage) bool { return c.matches(&m) })
		if l := m.Letter; isChosen && l != nil && UserOf(ctx).May(SendBack.Need(l.Topic, l.Channel)) {
			topics = append(topics, l.Topic)
		}
	}
	return topics, err == nil && SearchedAll(&found)
}

// possibleOrigins returns the topics that the user sees, and whose policies send dead letters to the action's topic.
func (p *planner) possibleOrigins(ctx context.Context, rules policy.Rules) (topics []string) {
	s, err := p.a.State(ctx)
	if err != nil {
		p.plan.Doubts = append(p.plan.Doubts, mayOverflow+"it is not known to which topics the letters return")
		return nil
	}
	for i := range s.Topics {
		if name := s.Topics[i].Name; slices.Contains(rules.DeadLetterTopicsOf(name), p.act.Topic) {
			topics = append(topics, name)
		}
	}
	return topics
}
