package pages

import (
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
)

// policyForm holds the fields of a policy. Folded fields are sent like the others, so folding loses no setting.
type policyForm struct {
	// First holds the fields that are always visible: the common settings, and all that the policy
	// has.
	First []policyField

	Folded []settingGroup
}

// policyField is a setting with the value that the form shows.
type policyField struct {
	admin.PolicySetting
	Value string
}

// Rows returns the height of a text area that shows all lines of the value, and room for another.
func (f policyField) Rows() int { return min(max(strings.Count(f.Value, "\n")+2, 4), 25) }

// settingGroup is a part of the form that opens on demand.
type settingGroup struct {
	Title  string
	Fields []policyField
}

// The settings that a form begins with.
var (
	commonForTopics   = []string{"durability", "replicas", "max-attempts", "dead-letter-topic", "retain", "max-depth"}
	commonForChannels = []string{"max-attempts", "dead-letter-topic", "retry-delay", "max-rate"}
)

// SettingsNow returns the policy before the change. A schedule comes last, with each entry on its own line.
func (q confirmation) SettingsNow() string {
	others := maps.Clone(q.Rule.Policy)
	schedule := admin.SettingLines("schedule", others["schedule"])
	if !strings.Contains(schedule, "\n") {
		return others.String()
	}
	delete(others, "schedule")
	return strings.TrimSpace(others.String() + " schedule=\n" + schedule)
}

// PolicyForm returns a field for each setting.
func (q confirmation) PolicyForm() policyForm {
	common := commonForTopics
	if strings.Contains(q.Pattern, ":") {
		common = commonForChannels
	}
	var first, inUse []policyField
	var groups []settingGroup
	for _, s := range q.Settings {
		field := policyField{s, q.Values[s.Name]}
		// A select that lacks the value would send "not set", and so remove the setting.
		if len(s.Choices) > 0 && field.Value != "" && !slices.Contains(s.Choices, field.Value) {
			field.Choices = append(slices.Clone(s.Choices), field.Value)
		}
		switch {
		case slices.Contains(common, s.Name):
			first = append(first, field)
		case field.Value != "" || q.Rule.Policy[s.Name] != "":
			inUse = append(inUse, field)
		default:
			i := slices.IndexFunc(groups, func(g settingGroup) bool { return g.Title == s.Group })
			if i < 0 {
				i = len(groups)
				groups = append(groups, settingGroup{Title: s.Group})
			}
			groups[i].Fields = append(groups[i].Fields, field)
		}
	}
	slices.SortFunc(first, func(a, b policyField) int { return slices.Index(common, a.Name) - slices.Index(common, b.Name) })
	return policyForm{First: append(first, inUse...), Folded: groups}
}
