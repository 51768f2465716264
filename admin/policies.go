package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// policyAnswer is a node's answer to /policy.
type policyAnswer struct {
	Rules policy.Rules `json:"rules"`

	// Defaults is empty for an ephemeral topic, and if the node has release 1.2.
	Defaults policy.Policy `json:"defaults"`

	// Homes has the status of each topic's home, by topic.
	Homes map[string]api.Home `json:"homes"`

	// Ignored names the settings that the node's release does not know, by pattern.
	Ignored map[string][]string `json:"ignored"`

	// Schedules has the state of each schedule, by topic.
	Schedules map[string]api.Schedule `json:"schedules"`

	// ScheduleEntries has the entries of the topic that the request names.
	ScheduleEntries []api.ScheduleEntry `json:"schedule_entries"`
}

// Policies lists the policies of all nodes.
func (a *Admin) Policies(ctx context.Context) (*PolicyList, error) {
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	replies := askAll[policyAnswer](a.freshIfMarked(ctx), a, s.members.withoutStock(), "/policy") // each adds those of its config file
	covered := replies.coverage("does not support policies")
	list := &PolicyList{Coverage: covered, Rules: []PolicyRule{}, Settings: []PolicySetting{}}
	for _, one := range policy.Settings() {
		list.Settings = append(list.Settings, PolicySetting{one.Name, one.Form, one.Help, one.ForChannels(), one.Choices(), one.Group})
	}
	var all []policy.Rule
	nodesWith := map[string][]string{} // it is indexed by key(rule)
	key := func(r policy.Rule) string { return r.Pattern + " " + r.Source + " " + r.Policy.Encode() }
	for m, answer := range replies.answered() {
		for _, rule := range answer.Rules {
			if nodesWith[key(rule)] == nil {
				all = append(all, rule)
			}
			nodesWith[key(rule)] = append(nodesWith[key(rule)], m.Name)
		}
	}
	rules := policy.NewIndex(all)
	list.Inherited = rules.Rules().Inherited()
	for _, rule := range rules.Rules() {
		topics := 0
		for i := range s.Topics {
			topics += oneIf(policy.Concerns(rule.Pattern, s.Topics[i].Name))
		}
		list.Rules = append(list.Rules, PolicyRule{
			Pattern: rule.Pattern, Source: rule.Source, Policy: rule.Policy, Topics: topics,
			Nodes: unlessAll(nodesWith[key(rule)], covered), RetryNote: rules.ForPattern(rule.Pattern).RetryNote(),
		})
	}
	return list, nil
}

// effectivePolicy returns the settings in force for a topic or channel, each with the policy that sets it. Where nodes
// disagree, each value is listed with its nodes. A channel gets only the settings that channels can have.
func (s *Safeties) effectivePolicy(topic, channel string) []HeldSetting {
	reported, nodesWith := s.reportedSettings(topic, channel)
	covered := s.policies.coverage("")
	inherited := s.rules.Inherited()
	list := []HeldSetting{}
	for _, setting := range policy.Settings() { // this is the order in which they are shown
		if channel != "" && !setting.ForChannels() {
			continue
		}
		for _, e := range reported {
			if e.Setting != setting.Name {
				continue
			}
			asInherited := policy.Inherited{Topic: topic, Setting: e.Setting, Value: e.Value, From: e.Pattern}
			list = append(list, HeldSetting{
				Setting: e.Setting, Value: e.Value, Pattern: e.Pattern, Source: e.Source,
				Nodes:     unlessAll(nodesWith[e], covered),
				Inherited: slices.Contains(inherited, asInherited),
			})
		}
	}
	return list
}

// reportedSettings returns the distinct settings that the nodes' policies give a topic or channel, in
// the order of their first report, and the names of the nodes that have each.
func (s *Safeties) reportedSettings(topic, channel string) (all []policy.Effective, nodesWith map[policy.Effective][]string) {
	nodesWith = map[policy.Effective][]string{}
	for m, answer := range s.policies.answered() {
		rules := policy.NewRules(answer.Rules)
		effective := rules.EffectiveForChannel(topic, channel)
		for _, e := range policy.DefaultsAt(topic, s.atHome(topic, rules.For(topic))) {
			if e.Setting == "replicas" { // no rule knows of them
				effective = append(effective, e)
			}
		}
		for _, e := range effective {
			if e.Source == policy.Default && len(answer.Defaults) == 0 {
				continue
			}
			if nodesWith[e] == nil {
				all = append(all, e)
			}
			nodesWith[e] = append(nodesWith[e], m.Name)
		}
	}
	return all, nodesWith
}

// unlessAll returns nodes, or an empty list if they are all the nodes that answered.
func unlessAll(nodes []string, c Coverage) []string {
	if len(nodes) == c.Asked-len(c.Missing) {
		return []string{}
	}
	return nodes
}

func (act *Action) policyChange() policy.Change {
	verb := policy.Verb(path.Base(actions[act.Kind].path)) // the route /policy/set has the verb "set"
	return policy.Change{Verb: verb, Pattern: act.Pattern, Set: act.Policy, Unset: act.Unset}.Normal()
}

// checkPolicy refuses a policy that no node would accept.
func (act *Action) checkPolicy() error {
	if err := act.policyChange().Check(); err != nil {
		return &apiError{http.StatusBadRequest, "INVALID_POLICY: " + err.Error()}
	}
	if !policy.ValidPattern(act.Pattern) {
		return &apiError{http.StatusBadRequest, "INVALID_PATTERN"}
	}
	return nil
}

// changePolicy has this node change a policy for the whole mesh. The result's Text lists the previous settings, so that
// the change can be undone from the log.
func (a *Admin) changePolicy(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	return runOnEach(ctx, memberList{mesh.self()}, func(ctx context.Context, _ *member, r *NodeResult) error {
		var report api.PolicyChange
		r.err = a.own.lookupd.post(ctx, act.requestURI(), act.policyChange().Body(), &r.answer)
		err := r.Answer(&report) // without an answer, this returns r.err
		if err == nil {
			r.recordAnswer(act.Kind, report)
		}
		return err
	}), nil
}

// DescribePolicyChange says what an action has made of a policy, with its warnings and notes.
func DescribePolicyChange(kind Kind, r api.PolicyChange) string {
	values := fmt.Sprintf("before: %s; after: %s", cmp.Or(policy.Policy(r.Before).String(), "none"), cmp.Or(policy.Policy(r.After).String(), "none"))
	return strings.Join(slices.Concat([]string{actions[kind].done, values}, r.Warnings(), r.Notes), "; ")
}

// SettingNote returns what users must know as long as a setting has a value, or "".
func SettingNote(setting, value string) string { return policy.ClientLimitNote(setting, value) }

// SettingLines returns a setting's value as a form shows it. A schedule has one entry on each line.
func SettingLines(setting, value string) string {
	switch {
	case setting == policy.ScheduleSetting:
		return policy.ScheduleLines(value)
	case setting == policy.DeadLetter && value == "": // an empty field would unset it
		return "off"
	}
	return value
}

// KeepsResults reports whether the topic's policy says that its messages wait for no consumer, and are found by their ids.
func (t *TopicDetail) KeepsResults() bool {
	waitsForNobody := func(s HeldSetting) bool { return s.Setting == policy.AlertDepth && s.Value == "0" }
	return t.Sets(policy.ReplaceSetting) && slices.ContainsFunc(t.Policy, waitsForNobody)
}

// Sets reports whether the topic's effective policy has a setting, and does not turn it off.
func (t *TopicDetail) Sets(setting string) bool {
	return slices.ContainsFunc(t.Policy, func(s HeldSetting) bool { return s.Setting == setting && s.Value != "off" })
}
