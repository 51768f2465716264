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
	Bar []link

	// Edit is set if the user may change policies.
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
	v.Title = "Policies"
	v.JSON = "/api/v1/policies"
	v.Body = body
	return nil
}

// meshSource is the Source of the policies that can be edited here.
// The sources of a setting, besides a config file.
const (
	meshSource    = "mesh"
	defaultSource = "default"
)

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
	case source == defaultSource && len(nodes) > 0:
		return "the default, on " + joinNames(nodes)
	case source == defaultSource:
		return "the default"
	case len(nodes) > 0:
		return "the config file of " + joinNames(nodes)
	}
	return "the config file of every node"
}

// parsePolicy returns the settings that the user has changed in a form: each field set.NAME that differs from was.NAME.
// Settings that somebody else has changed meanwhile therefore stay as they are.
func parsePolicy(req *http.Request) (set map[string]string, unset []string) {
	_ = req.ParseForm()
	set = map[string]string{}
	for _, field := range slices.Sorted(maps.Keys(req.Form)) {
		name, isSetting := strings.CutPrefix(field, "set.")
		switch value := strings.TrimSpace(req.Form.Get(field)); {
		case !isSetting || admin.SettingLines(name, value) == admin.SettingLines(name, req.Form.Get("was."+name)):
		case value == "":
			unset = append(unset, name)
		default:
			set[name] = value
		}
	}
	return set, unset
}

// preparePolicy fills in the form of a policy: the current settings with the user's changes.
func (p *Pages) preparePolicy(v *visit, form *confirmation) error {
	all, err := p.Admin.Policies(v.ctx())
	if err != nil {
		return err
	}
	form.Settings = slices.DeleteFunc(all.Settings, func(s admin.PolicySetting) bool { return strings.Contains(form.Pattern, ":") && !s.ForChannels })
	if i := slices.IndexFunc(all.Rules, func(r admin.PolicyRule) bool { return r.Pattern == form.Pattern && r.Source == meshSource }); i >= 0 {
		form.Rule = all.Rules[i]
	} else if form.Kind == admin.DeletePolicy {
		return fmt.Errorf("the mesh has no policy for %s: %w", form.Pattern, admin.ErrNotFound)
	}
	if form.Kind == admin.SetPolicy { // the form shows all settings, and sends only those that change
		form.Kind = admin.ChangePolicy
	}
	form.Values = map[string]string{}
	for name, value := range form.Rule.Policy {
		form.Values[name] = admin.SettingLines(name, value)
	}
	maps.Copy(form.Values, form.Policy)
	for _, name := range form.Unset {
		delete(form.Values, name)
	}
	return nil
}
