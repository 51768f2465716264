package pages

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
)

type policies struct {
	*admin.PolicyList
	Bar  []link
	Edit bool
}

// policies lists the policies, most general first.
func (p *Pages) policies(v *visit) error {
	all, err := p.Admin.Policies(v.ctx())
	if err != nil {
		return err
	}
	v.addCoverage(all.Coverage)
	body := policies{PolicyList: all, Edit: v.May(admin.SetPolicy)}
	if body.Edit {
		body.Bar = []link{{Label: "Set a policy", Path: p.actionLink(admin.ChangePolicy)}}
	}
	v.Title, v.JSON, v.Body = "Policies", "/api/v1/policies", body
	return nil
}

const meshSource = "mesh" // the Source of policies that can be edited here

// patternLink returns the URL that lists the topics that match a pattern.
func (p *Pages) patternLink(pattern string) string {
	pattern, _, _ = strings.Cut(pattern, ":")
	if !strings.Contains(pattern, "*") {
		return p.topicLink(pattern)
	}
	expression := strings.NewReplacer(".", `\.`, "*", ".*").Replace(pattern)
	return p.BasePath + "/topics" + admin.Query("q", "^"+expression+"$", "regexp", "1")
}

// policySource describes where a policy is defined. nodes lists the nodes that have it, and is empty if all do.
func policySource(source string, nodes []string) string {
	switch {
	case source == meshSource && len(nodes) > 0:
		return "the mesh, so far on " + joinNames(nodes)
	case source == meshSource:
		return "the mesh"
	case len(nodes) > 0:
		return "the config file of " + joinNames(nodes)
	}
	return "the config file of every node"
}

// parsePolicy reads the settings of a form that differ from those which it began with, in the fields was.NAME. So it leaves alone what
// somebody else has changed meanwhile, and an empty field removes only a setting that the user has seen.
func parsePolicy(req *http.Request) (set map[string]string, unset []string) {
	_ = req.ParseForm()
	set = map[string]string{}
	for _, field := range slices.Sorted(maps.Keys(req.Form)) {
		name, is := strings.CutPrefix(field, "set.")
		switch value := strings.TrimSpace(req.Form.Get(field)); {
		case !is || value == req.Form.Get("was."+name):
		case value == "":
			unset = append(unset, name)
		default:
			set[name] = value
		}
	}
	return set, unset
}

// preparePolicy fills in the form of a policy: the current settings with the user's changes.
func (p *Pages) preparePolicy(v *visit, q *confirmation) error {
	all, err := p.Admin.Policies(v.ctx())
	if err != nil {
		return err
	}
	q.Settings = slices.DeleteFunc(all.Settings, func(s admin.PolicySetting) bool { return strings.Contains(q.Pattern, ":") && !s.ForChannels })
	if i := slices.IndexFunc(all.Rules, func(r admin.PolicyRule) bool { return r.Pattern == q.Pattern && r.Source == meshSource }); i >= 0 {
		q.Rule = all.Rules[i]
	} else if q.Kind == admin.DeletePolicy {
		return fmt.Errorf("the mesh has no policy for %s: %w", q.Pattern, admin.ErrNotFound)
	}
	if q.Kind == admin.SetPolicy { // the form shows all settings, and sends only those that change
		q.Kind = admin.ChangePolicy
	}
	q.Values = map[string]string{}
	maps.Copy(q.Values, q.Rule.Policy)
	maps.Copy(q.Values, q.Policy)
	for _, name := range q.Unset {
		delete(q.Values, name)
	}
	return nil
}
