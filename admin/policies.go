package admin

import (
	"context"
	"net/http"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

type policyAnswer struct {
	Rules policy.Rules `json:"rules"`
}

// fetchPolicies fetches the policies of each node: those of the mesh and those of its own config file.
func (a *Admin) fetchPolicies(ctx context.Context, s *MeshState) (replies[policyAnswer], Coverage) {
	all := askAll[policyAnswer](ctx, a, s.members.withoutStock(), "/policy")
	return all, all.coverage("does not support policies")
}

// Policies lists the policies of all nodes.
func (a *Admin) Policies(ctx context.Context) (*PolicyList, error) {
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	replies, covered := a.fetchPolicies(ctx, s)
	list := &PolicyList{Coverage: covered, Rules: []PolicyRule{}, Settings: []PolicySetting{}}
	for _, one := range policy.Settings() {
		list.Settings = append(list.Settings, PolicySetting{one.Name, one.Form, one.Help, one.Choices()})
	}
	var all []policy.Rule
	on := map[string][]string{} // nodes by the rule's key
	key := func(r policy.Rule) string { return r.Pattern + " " + r.Source + " " + r.Policy.Encode() }
	for m, answer := range replies.answered() {
		for _, rule := range answer.Rules {
			if on[key(rule)] == nil {
				all = append(all, rule)
			}
			on[key(rule)] = append(on[key(rule)], m.Name)
		}
	}
	for _, rule := range policy.NewRules(all) {
		topics := 0 // that match
		for i := range s.Topics {
			if policy.Matches(rule.Pattern, s.Topics[i].Name) {
				topics++
			}
		}
		list.Rules = append(list.Rules, PolicyRule{rule.Pattern, rule.Source, rule.Policy, unlessAll(on[key(rule)], covered), topics})
	}
	return list, nil
}

// effectivePolicy returns the settings in force for a topic, each with its policy and the nodes where it applies.
func (a *Admin) effectivePolicy(ctx context.Context, s *MeshState, topic string) []HeldSetting {
	replies, covered := a.fetchPolicies(ctx, s)
	at := map[policy.Effective][]string{}
	var all []policy.Effective
	for m, answer := range replies.answered() {
		for _, h := range policy.NewRules(answer.Rules).Effective(topic) {
			if at[h] == nil {
				all = append(all, h)
			}
			at[h] = append(at[h], m.Name)
		}
	}
	list := []HeldSetting{}
	for _, setting := range policy.Settings() { // in whose order they are shown
		for _, h := range all {
			if h.Setting == setting.Name {
				list = append(list, HeldSetting{h.Setting, h.Value, h.Pattern, h.Source, unlessAll(at[h], covered)})
			}
		}
	}
	return list
}

// unlessAll returns nodes, or an empty list if they are all the nodes that answered.
func unlessAll(nodes []string, c Coverage) []string {
	if len(nodes) == c.Asked-len(c.Missing) {
		return []string{}
	}
	return nodes
}

// checkPolicy refuses a policy that no node would accept.
func (act *Action) checkPolicy() error {
	switch {
	case act.Kind == SetPolicy:
		if err := policy.Check(act.Pattern, act.Policy); err != nil {
			return &apiError{http.StatusBadRequest, "INVALID_POLICY: " + err.Error()}
		}
	case !policy.ValidPattern(act.Pattern):
		return &apiError{http.StatusBadRequest, "INVALID_PATTERN"}
	}
	return nil
}
