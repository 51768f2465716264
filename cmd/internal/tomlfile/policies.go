package tomlfile

import (
	"fmt"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// PolicyKey names the table of policies, which are keyed by pattern.
const PolicyKey = "policy"

type problems []api.Problem

func (p *problems) add(key []string, format string, args ...any) {
	*p = append(*p, api.Problem{Key: key, Text: fmt.Sprintf(format, args...)})
}

// Policies reads the value of PolicyKey. Unknown settings are problems, because a limit that is silently ignored is worse than none.
func Policies(value any) ([]policy.Rule, []api.Problem) {
	var rules []policy.Rule
	var wrong problems
	table, ok := value.(map[string]any)
	if !ok {
		wrong.add([]string{PolicyKey}, `policy is a table of tables, such as [policy."orders.*"]`)
	}
	for _, pattern := range sortedKeys(table) {
		p, bad := readPolicy(pattern, table[pattern])
		if bad == nil {
			rules = append(rules, policy.Rule{Pattern: pattern, Policy: p, Source: policy.File})
		}
		wrong = append(wrong, bad...)
	}
	sorted := policy.NewRules(rules)
	for _, rule := range rules {
		if conflict := sorted.Conflict(rule); conflict != "" {
			wrong.add(api.PolicyKey(rule.Pattern), "%v: %s: %s", policy.ErrInvalid, rule.Pattern, conflict)
		}
	}
	return rules, wrong
}

// readPolicy parses one [policy."PATTERN"] table. It checks each setting alone, so that an error can point to its line,
// and then their combination.
func readPolicy(pattern string, value any) (p policy.Policy, wrong problems) {
	settings, ok := value.(map[string]any)
	if !ok {
		wrong.add(api.PolicyKey(pattern), `policy.%s is not a table; a policy has the form [policy."PATTERN"]`, pattern)
	}
	p = policy.Policy{}
	for _, name := range sortedKeys(settings) {
		_, nested := settings[name].(map[string]any)
		_, isArray := settings[name].([]any)
		switch {
		case (nested || isArray) && policy.TakesList(typed.Name(name)):
			wrong.add(api.PolicyKey(pattern, name), "%s: %s must be one string with commas between its items, "+
				`as in key-weight = "urgent:10,normal:3"`, pattern, name)
		case nested:
			wrong.add(api.PolicyKey(pattern, name), `a pattern with a dot needs quotes, as in [policy."%s.%s"]`, pattern, name)
		default:
			p[name] = fmt.Sprint(settings[name])
		}
	}
	p = p.Normal()
	for _, name := range sortedKeys(p) {
		// An invalid pattern would fail with every setting, so it is reported only once, after the loop.
		if err := policy.Check(pattern, policy.Policy{name: p[name]}); err != nil && policy.ValidPattern(pattern) {
			wrong.add(api.PolicyKey(pattern, name), "%v", err)
		}
	}
	if err := policy.Check(pattern, p); err != nil && wrong == nil {
		wrong.add(api.PolicyKey(pattern), "%v", err)
	}
	return p, wrong
}
