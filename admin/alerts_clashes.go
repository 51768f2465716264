package admin

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// replace, unique and schedule fail without an error for any client, so these conditions look for what turns them off.

// fileGroup is a group of nodes whose config files have the same policies.
type fileGroup struct {
	// rules holds the policies of those files, together with the mesh's.
	rules policy.Rules

	nodes []string

	// permanent is set if at least one of the nodes is not a sidecar.
	permanent bool
}

// fileGroups groups the nodes that have answered. All get the mesh's policies of one node, so that a change which is
// still spreading makes no difference.
func (s *MeshState) fileGroups() (groups []fileGroup) {
	if s.Limited || !s.durability.rulesKnown { // a pattern may name a topic that the user must not see
		return nil
	}
	ofMesh := filter(s.durability.rules, func(r policy.Rule) bool { return r.Source == policy.Mesh })
	for m, answer := range s.durability.policies.answered() {
		rules := policy.NewRules(append(filter(answer.Rules, func(r policy.Rule) bool { return r.Source == policy.File }), ofMesh...))
		g := findOrAdd(&groups, fileGroup{rules: rules}, func(g fileGroup) bool { return slices.EqualFunc(g.rules, rules, sameRule) })
		g.nodes = append(g.nodes, m.Name)
		g.permanent = g.permanent || !m.Sidecar
	}
	return groups
}

// hasClashes returns an alert for each setting that turns replace, unique or schedule off, and for config files that disagree on them.
func hasClashes(s *MeshState) (list []Alert) {
	groups := s.fileGroups()
	for _, text := range describeClashes(groups, true) {
		list = append(list, Alert{Text: text})
	}
	if len(list) > 0 { // a clash in only some files would also count as a disagreement
		return list
	}
	return disagreementAlerts(groups)
}

// disagreementAlerts compares each group's config files with those of the first group that has a
// permanent node, and returns an alert wherever they differ in replace, unique or schedule.
func disagreementAlerts(groups []fileGroup) (list []Alert) {
	first := slices.IndexFunc(groups, func(g fileGroup) bool { return g.permanent })
	for i, g := range groups {
		if first < 0 || i == first {
			continue
		}
		differ := fmt.Sprintf("the config files of %s differ from those of %s", JoinNames(g.nodes), JoinNames(groups[first].nodes))
		onReplace, onSchedule := groups[first].rules.Disagreements(g.rules)
		var onUnique []string
		onReplace = slices.DeleteFunc(onReplace, func(topics string) bool {
			differsInUnique := groups[first].rules.ForPattern(topics).Unique != g.rules.ForPattern(topics).Unique
			if differsInUnique {
				onUnique = append(onUnique, topics)
			}
			return differsInUnique
		})
		if len(onUnique) > 0 {
			list = append(list, Alert{Text: differ + " in unique for " + JoinNames(onUnique) + ", so a job may be stored twice, and a cancel may miss it"})
		}
		if len(onReplace) > 0 {
			list = append(list, Alert{Text: differ + " in replace for " + JoinNames(onReplace) + ", so a reschedule or cancel may miss its job"})
		}
		if len(onSchedule) > 0 && g.permanent { // a sidecar publishes no ticks
			list = append(list, Alert{Text: differ + " in the schedule of " + JoinNames(onSchedule) + ", so the ticks depend on which node leads the home"})
		}
	}
	return list
}

// describeClashes returns a sentence for each conflict between settings, with the topics and nodes
// that have it. disabling chooses between the conflicts that turn a setting off and all others.
func describeClashes(groups []fileGroup, disabling bool) (all []string) {
	type reach struct{ topics, nodes []string }
	byText, everyNode := map[string]reach{}, 0
	for _, g := range groups {
		everyNode += len(g.nodes)
		for _, c := range g.rules.Clashes() {
			if r := byText[c.Text]; c.Disables == disabling {
				byText[c.Text] = reach{withNames(r.topics, c.Topics), withNames(r.nodes, g.nodes...)}
			}
		}
	}
	for _, text := range slices.Sorted(maps.Keys(byText)) {
		r := byText[text]
		where := "for " + JoinNames(r.topics)
		if len(r.nodes) < everyNode {
			where += " on " + JoinNames(r.nodes)
		}
		all = append(all, where+", "+text)
	}
	return all
}

// withNames adds names to a sorted list that has each once.
func withNames(list []string, names ...string) []string {
	list = append(list, names...)
	slices.Sort(list)
	return slices.Compact(list)
}

// missingFields returns the field of a setting for each topic in which no recent body has it.
func (s *MeshState) missingFields(setting string) map[string]string {
	byTopic := map[string]string{}
	for m, stats := range s.stats {
		if !m.Answers || stats.now == nil {
			continue
		}
		for i := range stats.now.Topics {
			if t := &stats.now.Topics[i]; t.MissingFields[setting] != "" {
				byTopic[t.Name] = t.MissingFields[setting]
			}
		}
	}
	return byTopic
}

// lacksJobIDs returns an alert for each topic with replace or unique whose publishers send no ids. A topic
// that stores some ids may mix jobs with and without one on purpose, so it gets only a note.
func lacksJobIDs(s *MeshState) (list []Alert) {
	for _, c := range []struct{ setting, effect string }{
		{policy.ReplaceSetting, "cannot be rescheduled or cancelled"},
		{policy.UniqueSetting, "are never left out, and cannot be cancelled"},
	} {
		fields := s.missingFields(c.setting)
		for _, topic := range slices.Sorted(maps.Keys(fields)) {
			if !s.mixesJobs(topic) {
				text := fmt.Sprintf("no recent body has an id for %s=%s, so those jobs %s", c.setting, fields[topic], c.effect)
				list = append(list, Alert{Topic: topic, Text: text})
			}
		}
	}
	return list
}

// mixesJobs reports whether some jobs of a topic have ids. Those may be the ticks of a schedule, of which none waits now.
func (s *MeshState) mixesJobs(topic string) bool {
	t := s.topic(topic)
	return t != nil && (t.JobIDs > 0 || t.Schedule != nil)
}

// jobIDNotes returns a note for each field of replace or unique that only the older jobs of some topics have.
func (s *MeshState) jobIDNotes(setting, effect string) (notes []string) {
	byField := map[string][]string{}
	for topic, field := range s.missingFields(setting) {
		if s.mixesJobs(topic) {
			byField[field] = withNames(byField[field], topic)
		}
	}
	for _, field := range slices.Sorted(maps.Keys(byField)) {
		notes = append(notes, fmt.Sprintf("no recent body in %s has an id for %s=%s, so those jobs %s", theTopics(byField[field]), setting, field, effect))
	}
	return notes
}

// fieldNotes returns notes on fields that may not work as meant. A wide pattern for key or dedupe often covers topics
// that do not need it, so these are no alerts.
func (s *MeshState) fieldNotes() []string {
	notes := slices.Concat(describeClashes(s.fileGroups(), false),
		s.jobIDNotes(policy.ReplaceSetting, "replace no others, and cannot be rescheduled or cancelled"),
		s.jobIDNotes(policy.UniqueSetting, "are never left out, and cannot be cancelled"))
	for _, c := range []struct{ setting, effect string }{
		{policy.Key, "those messages share one key"},
		{policy.Dedupe, "repeated publishes are stored"},
	} {
		if topics := slices.Sorted(maps.Keys(s.missingFields(c.setting))); len(topics) > 0 {
			notes = append(notes, fmt.Sprintf("no recent body in %s has the field of %s, so %s", theTopics(topics), c.setting, c.effect))
		}
	}
	return notes
}
