package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// mergeSchedules returns the state of each schedule, by topic. Only some nodes know that a tick is late, so the worst
// report counts, and only the leader of the home knows the last tick.
func mergeSchedules(policies replies[policyAnswer]) map[string]*api.Schedule {
	all := map[string]*api.Schedule{}
	for _, answer := range policies.answered() {
		for topic, s := range answer.Schedules {
			merged := all[topic]
			if merged == nil {
				all[topic] = &s
				continue
			}
			if s.LateMs > merged.LateMs {
				merged.Obstacle, merged.LateMs = s.Obstacle, s.LateMs
			}
			if knowsLaterTick(s, *merged) {
				merged.NextTick, merged.LastTick, merged.LastKnown = s.NextTick, s.LastTick, true
			}
		}
	}
	return all
}

// knowsLaterTick reports whether a node's report is more current than another. During a failover two nodes may both
// think that they lead.
func knowsLaterTick(s, other api.Schedule) bool {
	return s.LastKnown && (!other.LastKnown || s.LastTick.After(other.LastTick))
}

// addSchedule asks the nodes for the entries of a topic's schedule, and prefers those of the node that publishes them.
func (a *Admin) addSchedule(ctx context.Context, members memberList, d *TopicDetail) {
	answers := askAll[policyAnswer](ctx, a, members.withoutStock(), "/policy"+Query("topic", d.Name))
	var chosen api.Schedule
	for _, answer := range answers.answered() {
		s := answer.Schedules[d.Name]
		if len(answer.ScheduleEntries) > 0 && (len(d.ScheduleEntries) == 0 || knowsLaterTick(s, chosen)) {
			chosen, d.ScheduleEntries = s, answer.ScheduleEntries
		}
	}
	if s := mergeSchedules(answers)[d.Name]; s != nil { // it then agrees with the entries
		d.Schedule = s
	}
}

// SwitchEntry returns the action that switches an entry of the topic's schedule off or on, and leaves the others.
// entry has its times and its body, with a space between. The error tells the user why that is not possible.
func (t *TopicDetail) SwitchEntry(entry string, off bool) (Action, error) {
	held := filter(t.Policy, func(s HeldSetting) bool { return s.Setting == policy.ScheduleSetting })
	switch {
	case len(held) == 0:
		return Action{}, errors.New("the topic has no schedule")
	case slices.ContainsFunc(held, func(s HeldSetting) bool { return s.Source == policy.File }):
		return Action{}, errInConfigFile(t.Name, off)
	case len(held) > 1:
		return Action{}, errors.New("a change of the schedule has not reached all nodes yet")
	}
	const offPrefix = "off "
	lines := strings.Split(policy.ScheduleLines(held[0].Value), "\n")
	i := slices.IndexFunc(lines, func(line string) bool { return strings.TrimPrefix(line, offPrefix) == entry })
	if i < 0 {
		return Action{}, errors.New("the schedule no longer has this entry")
	}
	lines[i] = entry
	if off {
		lines[i] = offPrefix + entry
	}
	return Action{Kind: ChangePolicy, Pattern: t.Name, Policy: policy.Policy{policy.ScheduleSetting: strings.Join(lines, "; ")}}, nil
}

// errInConfigFile says how to switch an entry of a config file. A policy of the mesh would hide all later edits of that file.
func errInConfigFile(topic string, off bool) error {
	edit := `remove the "off" in front of the entry`
	if off {
		edit = `write "off" in front of the entry`
	}
	return fmt.Errorf("the schedule comes from the nodes' config files, so %s there: under [policy.%q] on every node, "+
		"or under policies in the values of the Helm chart", edit, topic)
}

// planPause notes that a pause stops no schedule. That is no warning, which would ask a script for its consent.
func (p *planner) planPause(ctx context.Context) {
	var answer policyAnswer
	_ = p.a.own.nsqd.get(ctx, "/policy"+Query("topic", p.act.Topic), &answer) // a stock nsqd has no schedules
	if !answer.Schedules[p.act.Topic].NextTick.IsZero() {
		p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("the schedule of %s goes on, and its ticks wait for the unpause; "+
			"to stop them, switch its entries off", p.act.Topic))
	}
}
