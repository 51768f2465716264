package admin

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin/internal/audit"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// A user chooses much of an audit entry. So every entry passes through bounded before a node keeps it,
// whether it comes from a request, a file or another node.

const (
	// maxEntryBytes limits the JSON of an event or a copy.
	maxEntryBytes = audit.MaxString

	// maxActionEntryBytes limits an entry with its results per node, which has its action twice.
	maxActionEntryBytes = 2 * maxEntryBytes

	// The bytes that an entry keeps of a message's id, a name and a text.
	longestID, longestName, longestText = 32, 200, 2000

	// The elements that an entry keeps of its lists.
	mostIDs, mostNodes = 20, 50
)

// bounded returns the entry as a node may keep it, in about maxActionEntryBytes. Its texts may still
// be parts of longer strings; see clone.
func (e AuditEntry) bounded() AuditEntry {
	if e = e.withShortFields(); e.fitsIn(maxActionEntryBytes) {
		return e
	}
	e = e.abridged()
	e.Result.Action = e.Action
	return e
}

// abridged cuts an entry down to about maxEntryBytes. It drops the results per node and, if that is not
// enough, keeps only names, the summary and the total of dropped messages.
func (e AuditEntry) abridged() AuditEntry {
	e = e.withShortFields()
	e.Result.Action, e.Result.Nodes = Action{}, []NodeResult{}
	if e.fitsIn(maxEntryBytes) {
		return e
	}
	sum := api.Drop{Topic: e.Action.Topic, Channel: e.Action.Channel}
	for _, d := range e.Result.Plan.Drops {
		sum.Messages += d.Messages
	}
	e.Result = Result{
		OK: e.Result.OK, Complete: e.Result.Complete, Partial: e.Result.Partial,
		Summary: clip(e.Result.Account(), longestText), Nodes: e.Result.Nodes,
	}
	e.Result.Plan.AddDrop(sum)
	act := e.Action
	e.Action = Action{Kind: act.Kind, Topic: act.Topic, Channel: act.Channel, To: act.To, Pattern: act.Pattern, Name: act.Name}
	if len(act.Nodes) == 1 {
		e.Action.Nodes = act.Nodes
	}
	return e
}

func (e *AuditEntry) fitsIn(size int) bool {
	text, err := json.Marshal(e)
	return err == nil && len(text) <= size
}

// withShortFields returns the entry without the fields that its action does not use, and with the
// beginnings of its names and lists.
func (e AuditEntry) withShortFields() AuditEntry {
	act := &e.Action
	if e.Through == "" { // the other routes read only their own arguments, and some have more than Do
		act.clearUnused()
	}
	for _, name := range []*string{
		&e.Who, &e.From, &e.Via, &e.Through, &e.Rollout,
		(*string)(&act.Kind), &act.Topic, &act.Channel, &act.To, &act.From, &act.Client, &act.Pattern, &act.Name,
	} {
		*name = clip(*name, longestName)
	}
	act.IDs = clipEach(act.IDs, mostIDs, longestID)
	act.Timestamps = nil // they would leave less room for the ids
	act.Nodes = clipEach(act.Nodes, mostNodes, longestName)
	if e.Result.Action.Kind != "" {
		e.Result.Action = *act
	}
	if !e.Result.OK { // an error may quote the request
		e.Result.Summary = clip(e.Result.Summary, longestText)
	}
	e.Result.Nodes = shortResults(e.Result.Nodes)
	return e
}

// shortResults returns a copy of the results per node with short texts. Of a large mesh it has only
// some, failures first.
func shortResults(all []NodeResult) []NodeResult {
	if len(all) > mostNodes {
		all = slices.SortedStableFunc(slices.Values(all), func(a, b NodeResult) int { return oneIf(a.OK) - oneIf(b.OK) })[:mostNodes]
	}
	all = slices.Clone(all)
	for i := range all {
		all[i].Text = clip(all[i].Text, longestText)
	}
	return all
}

// clone returns what a file holds of a bounded entry. The copy shares no memory with a
// request, of which a short substring would keep all alive.
func (e AuditEntry) clone() (c AuditEntry) {
	_ = json.Unmarshal(encodeLines(e), &c) // bounded has encoded it before
	c.When, c.crash = e.When, e.crash
	return c
}

// clip cuts a text to most bytes, of which the last three are then "...".
func clip(text string, most int) string {
	const mark = "..."
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most-len(mark)], "") + mark
}

// clipEach returns the first count texts, each cut to most bytes.
func clipEach(texts []string, count, most int) (short []string) {
	for _, text := range texts[:min(len(texts), count)] {
		short = append(short, clip(text, most))
	}
	return short
}
