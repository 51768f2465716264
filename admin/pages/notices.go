package pages

import (
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// succeeded reports whether an action has done all that was asked.
func succeeded(r *admin.Result) bool { return r.OK || r.Complete }

// outcomeOf says what an action has done. switched is nil unless it only switches an entry of a schedule.
func outcomeOf(r *admin.Result, switched *entrySwitch) *outcome {
	o := &outcome{Class: allDone, Nodes: nodeOutcomes(r)}
	switch {
	case r.Partial, r.Unchanged:
		o.Class = notAllDone
	case !succeeded(r):
		o.Class = failed
	}
	act, summary := r.Action, admin.InWords(r.Summary)
	act.Policy = nil // the summary has it
	if c := r.Policy; c != nil {
		summary = admin.DescribePolicyChange(act.Kind, api.PolicyChange{Before: withCountedSchedule(c.Before), After: withCountedSchedule(c.After)})
		o.Notes = slices.Concat(c.Warnings(), c.Notes)
	}
	o.Text = kindLabel(act.Kind) + " " + subject(act) + ": " + summary + "."
	if r.OK && switched != nil {
		o.Text, o.Notes = "The entry is switched "+switched.To+".", nil
	}
	if n := emptied(r); n > 0 {
		o.Text += " That has dropped " + plural(n, "message") + "."
	}
	if n := notTaken(r); n > 0 {
		o.Class = notAllDone
		o.Text += " It has not found " + formatCount(n) + " of those that you chose, which may have been delivered, moved or dropped meanwhile."
		if act.Kind == admin.SendBack {
			o.Text += " A message that is no dead letter stays."
		}
	}
	return o
}

func nodeOutcomes(r *admin.Result) []nodeOutcome {
	if len(r.Nodes) < 2 {
		return nil
	}
	return mapSlice(r.Nodes, func(n admin.NodeResult) nodeOutcome {
		one := nodeOutcome{Node: n.Node, Class: failed, Label: "failed", Text: admin.InWords(n.Text)}
		if n.OK {
			one.Class, one.Label = allDone, "done"
		} else if n.Away || r.Complete {
			one.Class, one.Label = "", "left out"
		}
		return one
	})
}

// withCountedSchedule returns a policy with the length of its schedule in place of the entries, which the notes quote.
func withCountedSchedule(settings map[string]string) map[string]string {
	if schedule := settings[policy.ScheduleSetting]; schedule != "" && schedule != "off" {
		lines := strings.Count(admin.SettingLines(policy.ScheduleSetting, schedule), "\n") + 1
		settings = maps.Clone(settings)
		settings[policy.ScheduleSetting] = "(" + plural(lines, "line") + ")"
	}
	return settings
}

// emptied returns how many unfinished messages have gone with a queue that was deleted or emptied.
func emptied(r *admin.Result) (n int64) {
	if !slices.Contains([]admin.Kind{admin.EmptyTopic, admin.EmptyChannel, admin.DeleteTopic, admin.DeleteChannel, admin.Tombstone}, r.Action.Kind) {
		return 0
	}
	for _, d := range r.Plan.Drops {
		if d.State != api.Retained {
			n += d.Messages
		}
	}
	return n
}

// notTaken returns how many of its chosen messages a successful action has not taken.
func notTaken(r *admin.Result) int64 {
	if !succeeded(r) || r.Job != "" {
		return 0
	}
	return int64(len(r.Action.IDs)) - r.Messages()
}

// failureOf returns the problem with which the form of an action comes back, or "" if it does not. It does if all nodes
// have refused the action, and also after another failure on all nodes if that would lose what the user has typed.
func failureOf(r *admin.Result) string {
	if len(r.Nodes) == 0 || r.Messages() > 0 || slices.ContainsFunc(r.Nodes, func(n admin.NodeResult) bool { return n.OK }) {
		return ""
	}
	mayHaveActed := func(n admin.NodeResult) bool { return n.Status/100 != 4 }
	a := r.Action
	hasTyped := a.Kind == admin.CreateTopic || a.Kind == admin.CreateChannel || a.Kind == admin.ChangePolicy || a.Kind == admin.RescheduleJob ||
		a.Body+a.To+a.From != ""
	switch {
	case !slices.ContainsFunc(r.Nodes, mayHaveActed):
		return notDone(admin.InWords(r.Nodes[0].Text))
	case hasTyped:
		return "This has " + admin.InWords(r.Summary) + "."
	}
	return ""
}

// notDone returns the problem of a form that was refused for a cause.
func notDone(cause string) string { return "Not done: " + strings.TrimSuffix(cause, ".") + "." }
