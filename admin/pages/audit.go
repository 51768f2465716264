package pages

import (
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
)

// event is a table row for a node event or a user's action.
type event struct {
	When time.Time

	// Summary is the whole entry in a few words, for graphs and short lists.
	Summary string

	// What names the kind of an action. It is empty for a node's event.
	What string

	// On names the subject.
	On string

	// Class is the CSS class of Label.
	Class string

	// Label is a tag before Text: "failed", "partly done", the kind of a node's event, or empty.
	Label string

	// Text describes the result.
	Text string

	Who, From, Node string
}

// audit shows node events and users' actions.
func (p *Pages) audit(v *visit) error {
	all, err := p.Admin.Audit(v.ctx())
	if err != nil {
		return err
	}
	v.addCoverage(all.Coverage)
	l, list := v.list("when"), all.Latest()
	if l.Query == "" { // a search finds each step
		list = foldRollouts(list)
	}
	rows := arrange(l, mapSlice(list, eventRow), admin.Columns[event]{
		Text: func(e *event) string {
			return strings.Join([]string{e.Who, e.What, e.On, e.Label, e.Node, e.Text}, " ")
		},
	})
	v.Title = "Events"
	v.JSON = "/api/v1/audit"
	v.Body = table{list: l, Caption: "Events", Noun: "event", Events: rows, All: len(list),
		Empty: "No events yet. This page lists node starts, stops and failures, and changes made here or over HTTP."}
	return nil
}

// foldRollouts collapses the audit entries of each nsqmesh apply into one, at the position of its latest step.
func foldRollouts(latestFirst []admin.AuditEntry) (folded []admin.AuditEntry) {
	index, steps := map[string]int{}, map[string]int64{}
	for _, e := range latestFirst {
		steps[e.Rollout]++
		if e.Rollout == "" || steps[e.Rollout] == 1 {
			index[e.Rollout] = len(folded)
			folded = append(folded, e)
			continue
		}
		whole := &folded[index[e.Rollout]]
		whole.Action = admin.Action{Kind: "apply", Name: admin.Plural(steps[e.Rollout], "step")}
		whole.Result.Plan.Add(e.Result.Plan)
		if succeeded(&whole.Result) { // otherwise keep the reason of the latest failure
			whole.Result.OK, whole.Result.Complete = e.Result.OK, e.Result.Complete
			whole.Result.Summary = e.Result.Summary
		}
		if succeeded(&whole.Result) {
			whole.Result.Summary = "done"
		}
	}
	return folded
}

// eventRow formats an audit entry, which is a node event or a user's action, as a row of the events table.
func eventRow(e admin.AuditEntry) event {
	row := event{
		When: e.When,
		Who:  e.Who, From: e.From, What: kindLabel(e.Action.Kind), On: subject(e.Action), Text: admin.InWords(e.Result.Account()), Node: e.Via,
	}
	if e.Through != "" {
		row.Node = e.Through + " on " + e.Via
	}
	if e.Action.Kind.IsEvent() {
		row.What = ""
		row.On = strings.Join(e.Action.Nodes, " ")
		row.Label = string(e.Action.Kind)
		if e.Action.Kind == admin.Died || e.Action.Kind == admin.Crashed || e.Action.Kind == admin.HistoryRemoved {
			row.Class = "bad"
		}
		if row.Summary = row.On + " " + row.Text; row.Text == row.Label {
			row.Text = ""
		}
		return row
	}
	row.Summary = row.What + " " + row.On
	if e.Who != "" {
		row.Summary += " by " + e.Who
	}
	if !succeeded(&e.Result) || e.Result.Partial {
		row.Class, row.Label = "bad", "failed"
		if e.Result.Partial {
			row.Class, row.Label = "warn", "partly done"
		}
		row.Summary += ": " + row.Text
	}
	return row
}

// kindLabel formats a kind of action for display: "Pause channel".
func kindLabel(k admin.Kind) string {
	if k == admin.Requeue { // pages keep the word requeue for what a worker does
		return "Release in flight"
	}
	return capital(strings.ReplaceAll(string(k), "-", " "))
}

func capital(words string) string {
	if words == "" {
		return ""
	}
	return strings.ToUpper(words[:1]) + words[1:]
}

// subject formats the target of an action: "orders / billing on n1".
func subject(a admin.Action) string {
	names := []string{strings.TrimSpace(a.Pattern + " " + a.Policy.String()), a.Topic, a.Channel, a.Name}
	s := strings.TrimSpace(a.Client + " " + strings.Join(slices.DeleteFunc(names, func(name string) bool { return name == "" }), " / "))
	if len(a.Nodes) > 0 {
		s += " on " + joinNames(a.Nodes)
	}
	return strings.TrimPrefix(s, " on ")
}
