package pages

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/internal/fresh"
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

// unchangedPolicy returns the outcome of a policy's form in which the user has changed no setting.
func unchangedPolicy(req *http.Request, back string) (*outcome, error) {
	for field := range req.Form {
		if strings.HasPrefix(field, "was.") {
			return &outcome{Class: notAllDone, Text: "You have changed no setting, so the policy stays as it is.", next: back}, nil
		}
	}
	return nil, errors.New("a policy needs at least one setting")
}

// meshPolicy returns the list of policies from no cache, and the mesh's policy for a pattern, which is zero if there is
// none. While a change spreads, it is the version of this node, on which the next change builds.
func (p *Pages) meshPolicy(ctx context.Context, pattern string) (*admin.PolicyList, admin.PolicyRule, error) {
	all, err := p.Admin.Policies(fresh.Ask(ctx))
	if err != nil {
		return nil, admin.PolicyRule{}, err
	}
	var found admin.PolicyRule
	for _, r := range all.Rules {
		if r.Pattern == pattern && r.Source == meshSource && (found.Pattern == "" || slices.Contains(r.Nodes, p.Name)) {
			found = r
		}
	}
	return all, found, nil
}

// policyConflict returns the problem of a policy's form that would overwrite or remove a setting which somebody has changed
// since the form was opened, or "". The form then comes back with the present values, so it can be sent again.
func (p *Pages) policyConflict(req *http.Request, a admin.Action) string {
	if req.PostFormValue("pattern") == "" { // only a form that was sent can be out of date
		return ""
	}
	_, now, err := p.meshPolicy(req.Context(), a.Pattern)
	if err != nil {
		return notDone(admin.Cause(err))
	}
	touched := slices.Concat(slices.Collect(maps.Keys(a.Policy)), a.Unset)
	if a.Kind == admin.DeletePolicy {
		touched = slices.Collect(maps.Keys(now.Policy))
	}
	var changed []string
	for _, name := range touched {
		wasShown := req.Form.Has("was."+name) || req.Form.Get("opened") == a.Pattern // not if the pattern was typed
		present := admin.SettingLines(name, now.Policy[name])
		if wasShown && present != admin.SettingLines(name, req.Form.Get("was."+name)) {
			changed = append(changed, name)
		}
	}
	if len(changed) == 0 {
		return ""
	}
	slices.Sort(changed)
	return notDone("this form was out of date, because somebody has changed " + joinNames(changed) + " since you opened it. " +
		"Compare it with the present settings below, and send it again")
}

// preparePolicy fills in the form of a policy: the current settings with the user's changes.
func (p *Pages) preparePolicy(v *visit, form *confirmation) error {
	all, rule, err := p.meshPolicy(v.ctx(), form.Pattern)
	if err != nil {
		return err
	}
	form.Settings = slices.DeleteFunc(all.Settings, func(s admin.PolicySetting) bool { // a field that was filled in stays, to be emptied
		return strings.Contains(form.Pattern, ":") && !s.ForChannels && form.Policy[s.Name] == ""
	})
	if form.Rule = rule; rule.Pattern == "" && form.Kind == admin.DeletePolicy {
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
