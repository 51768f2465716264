package policies

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Definitions describes the mesh as a file does, and compares it with one. It changes nothing.
type Definitions struct {
	o       *Options
	peers   *peers.Peers
	changer *Changer
}

// Definitions returns the API for exporting the mesh's policies, topics and channels, and for
// comparing them with a file to apply.
func (pc *Changer) Definitions() Definitions { return Definitions{pc.o, pc.peers, pc} }

// Export returns the policies, topics and channels of the mesh. Its error is ErrNoQuorum.
func (d Definitions) Export(ctx context.Context) (api.Export, error) {
	rules, gaps, err := d.catchUp(ctx)
	if err != nil {
		return api.Export{}, err
	}
	e := api.Export{Definition: api.Definition{Policies: map[string]map[string]string{}, Topics: d.topics()}, Gaps: gaps}
	maps.DeleteFunc(e.Topics, func(name string, _ []string) bool { return policy.IsResults(name) }) // it is no part of a set-up
	for _, rule := range rules.Portable() {
		if rule.Source == policy.Mesh {
			e.Policies[rule.Pattern] = rule.Policy
		} else {
			e.Notes = append(e.Notes, "the policy for "+rule.Pattern+" in the node's config file is left out")
		}
	}
	return e, nil
}

var surveyOptions = peers.CallOptions{Timeout: 3 * time.Second}

// catchUp syncs the registry with all nodes and returns the policies. gaps has the reasons why the result may be
// incomplete.
func (d Definitions) catchUp(ctx context.Context) (rules policy.Rules, gaps []string, err error) {
	d.o.Broker.AwaitSync()
	if catalog := d.o.Catalog; catalog != nil && catalog.Active() {
		if err := catalog.ReadBarrier(ctx); err != nil {
			return nil, nil, err
		}
	}
	// Dead nodes are included, so that they show up as gaps. Dead sidecars are left out.
	others := d.peers.Members().Where(func(m peers.Member) bool { return !m.Self && (m.Alive || !m.Sidecar) })
	missing := d.peers.Visit(ctx, others, surveyOptions, func(ctx context.Context, m peers.Member) error { return d.peers.CatchUp(ctx, m.ID) })
	for _, m := range missing {
		gaps = append(gaps, fmt.Sprintf("node %s %v", m.Name, m.Why))
	}
	d.changer.policies.Apply()
	rules = d.changer.policies.Rules()
	if patterns := rules.Restoring(); patterns != nil {
		gaps = append(gaps, "a restore of "+SomeOf(patterns)+" has not ended")
	}
	return rules, gaps, nil
}

// topics returns the sorted channels of each topic, without ephemeral names and the topic that every mesh makes by itself.
func (d Definitions) topics() map[string][]string {
	all, view := map[string][]string{}, d.o.Registry.Lookups.View()
	for _, name := range view.Topics() {
		all[name] = append([]string{}, view.Topic(name).Channels()...)
	}
	for _, t := range d.o.Broker.Topics() { // the registry follows them a moment later
		channels := append([]string{}, all[t.Name()]...)
		for _, c := range t.Channels() {
			channels = append(channels, c.Name())
		}
		all[t.Name()] = channels
	}
	maps.DeleteFunc(all, func(name string, _ []string) bool { return names.Ephemeral(name) || name == policy.DefaultDeadLetters })
	for name, channels := range all {
		slices.Sort(channels)
		all[name] = slices.DeleteFunc(slices.Compact(channels), names.Ephemeral)
	}
	return all
}

// Compare returns what must change for the mesh to match a definition. The result's Plan describes the effects of the
// policy changes only, not those of deleting queues.
func (d Definitions) Compare(ctx context.Context, w api.Wanted) (api.Comparison, error) {
	wanted, problems := checkPolicies(w.Policies)
	problems = append(problems, checkNames(w.Topics)...)
	if w.Prune && len(w.Policies)+len(w.Topics) == 0 {
		problems = append(problems, api.Problem{Text: "it has no policy and no topic, so pruning would remove everything"})
	}
	if problems != nil {
		return api.Comparison{Problems: problems}, nil
	}
	rules, gaps, err := d.catchUp(ctx)
	if err != nil {
		return api.Comparison{}, err
	}
	goal := rules.Goal(wanted, w.Prune)
	c := d.changer.compare(ctx, rules, goal)
	goalIfPruned := rules.Goal(wanted, true)
	for _, extra := range goal.ChangesTo(goalIfPruned) {
		c.Kept = append(c.Kept, fmt.Sprintf("policy %s: %s", extra.Pattern, strings.Join(extra.Unset, ", ")))
	}
	present := d.topics()
	c.Create, c.Unread = missingNames(present, w.Topics)
	for _, q := range extraNames(present, w.Topics, impliedTopics(goal)) {
		switch {
		case !w.Prune:
			c.Kept = append(c.Kept, q.String())
		case d.changer.policies.For(q.Topic).Restoring:
			c.Problems = append(c.Problems, api.Problem{Text: fmt.Sprintf("%v would be pruned, but is being restored", q)})
		default:
			c.Delete = append(c.Delete, q)
		}
	}
	c.Gaps, c.Problems = gaps, append(c.Problems, d.checkLimits(c.Create, policy.NewIndex(goal))...)
	if c.Problems != nil {
		c = api.Comparison{Problems: c.Problems}
	}
	return c, nil
}

// checkNames returns a problem for each topic or channel name of a definition that is invalid or
// ephemeral. topics maps each topic to its channels.
func checkNames(topics map[string][]string) (problems []api.Problem) {
	check := func(q api.QueueName, name string) {
		if !names.ValidTopic(name) {
			problems = append(problems, api.Problem{Key: q.Key(), Text: fmt.Sprintf("%.100q is no name: use 1 to 64 letters, digits, '.', '_' and '-'", name)})
		} else if names.Ephemeral(name) {
			problems = append(problems, api.Problem{Key: q.Key(), Text: name + " exists only while it has consumers, so it cannot be created"})
		} else if err := queue.CheckConsumable(q.Topic); err != nil && q.Channel != "" {
			problems = append(problems, api.Problem{Key: q.Key(), Text: err.Error()})
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		check(api.QueueName{Topic: topic}, topic)
		for _, channel := range topics[topic] {
			check(api.QueueName{Topic: topic, Channel: channel}, channel)
		}
	}
	return problems
}

// missingNames returns the queues that are wanted and not present, each topic before its channels. Both arguments map
// topics to their channels. unread lists the existing topics that have no channel yet and get several. Unless they are
// paused meanwhile, their first channel takes the whole backlog.
func missingNames(present, wanted map[string][]string) (all []api.QueueName, unread []string) {
	for _, topic := range slices.Sorted(maps.Keys(wanted)) {
		has, exists := present[topic]
		channels := channelsBeyond(topic, wanted[topic], has)
		if !exists {
			all = append(all, api.QueueName{Topic: topic})
		} else if len(has) == 0 && len(channels) > 1 {
			unread = append(unread, topic)
		}
		all = append(all, channels...)
	}
	return all, unread
}

// impliedTopics returns the topics that rules create: for dead letters, and for the ticks of schedules.
func impliedTopics(rules policy.Rules) []string {
	all := rules.DeadLetterTopics()
	for _, rule := range rules {
		if hasSchedule(rule) {
			all = append(all, rule.Pattern)
		}
	}
	return all
}

// extraNames returns the queues that are present and not wanted. An implied topic, or one for results, counts as wanted
// even if it is not listed.
func extraNames(present, wanted map[string][]string, implied []string) (all []api.QueueName) {
	for _, topic := range slices.Sorted(maps.Keys(present)) {
		if channels, listed := wanted[topic]; listed {
			all = append(all, channelsBeyond(topic, present[topic], channels)...)
		} else if !slices.Contains(implied, topic) && !policy.IsResults(topic) {
			all = append(all, api.QueueName{Topic: topic})
		}
	}
	return all
}

// channelsBeyond returns the channels that are not among the others, sorted.
func channelsBeyond(topic string, channels, others []string) (all []api.QueueName) {
	others = slices.Sorted(slices.Values(others))
	for _, channel := range slices.Compact(slices.Sorted(slices.Values(channels))) {
		if _, found := slices.BinarySearch(others, channel); !found {
			all = append(all, api.QueueName{Topic: topic, Channel: channel})
		}
	}
	return all
}

// checkLimits returns a problem for the first new queue that would exceed a limit on topics or channels. Queues that
// are to be deleted still count, because deletes come last.
func (d Definitions) checkLimits(create []api.QueueName, rules *policy.Index) []api.Problem {
	topics, added := slices.Clone(d.o.Registry.Lookups.View().Topics()), map[string]int{}
	for _, q := range create {
		var err error
		if q.Channel == "" {
			err = cmp.Or(d.o.checkTopicCount(len(topics)), checkPatternLimit(rules.RulesOf(q.Topic), q.Topic, topics))
			topics = append(topics, q.Topic)
		} else {
			_, channels := d.o.Registry.Lookups.Count(q.Topic)
			err = d.o.checkChannelCount(channels + added[q.Topic])
			added[q.Topic]++
		}
		if err != nil {
			return []api.Problem{{Key: q.Key(), Text: fmt.Sprintf("%v: %v", q, err)}}
		}
	}
	return nil
}
