package admin

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// A change outlives the node that recorded it, because other nodes keep copies (node.Witnesses). A batch of copies has the lines of a log file.

const (
	maxEntryBytes = 8 << 10
	maxBatchBytes = 256 << 10
)

// entryID tells an entry from all others, whichever node has it.
type entryID struct {
	// when is the entry's time in Unix nanoseconds.
	when int64

	// via names the node that recorded the entry.
	via string

	kind Kind
}

func (e *AuditEntry) id() entryID { return entryID{e.When.UnixNano(), e.Via, e.Action.Kind} }

// seenByAll reports whether every member records an event of this kind by itself.
func (k Kind) seenByAll() bool {
	return slices.Contains([]Kind{Joined, Started, Crashed, Stopped, Died}, k)
}

// withShortLists returns the entry with its first ids, and with the results of only some nodes of a large mesh, failures first.
func (e AuditEntry) withShortLists() AuditEntry {
	const mostIDs, mostNodes = 20, 50
	e.Action.IDs = slices.Clone(e.Action.IDs[:min(len(e.Action.IDs), mostIDs)])
	e.Result.Action.IDs = e.Action.IDs
	if len(e.Result.Nodes) > mostNodes {
		sorted := slices.SortedStableFunc(slices.Values(e.Result.Nodes), func(a, b NodeResult) int { return oneIf(a.OK) - oneIf(b.OK) })
		e.Result.Nodes = slices.Clone(sorted[:mostNodes])
	}
	return e
}

// The bytes that an event keeps of a name and of a text.
const longestName, longestText = 200, 2000

// abridged cuts an audit entry down to about maxEntryBytes, so that other nodes can keep a copy. It drops the results
// per node and, if that is not enough, keeps only names, the summary and the total of dropped messages.
func (e AuditEntry) abridged() AuditEntry {
	e = e.withShortLists()
	e.Result.Action, e.Result.Nodes = Action{}, []NodeResult{}
	if text, _ := json.Marshal(e); len(text) <= maxEntryBytes {
		return e
	}
	sum := api.Drop{Topic: e.Action.Topic, Channel: e.Action.Channel}
	for _, d := range e.Result.Plan.Drops {
		sum.Messages += d.Messages
	}
	e.Result = Result{OK: e.Result.OK, Summary: clip(e.Result.Account(), longestText), Nodes: e.Result.Nodes}
	e.Result.Plan.AddDrop(sum)
	act := e.Action
	e.Action = Action{Kind: act.Kind, Topic: clip(act.Topic, longestName), Channel: act.Channel, To: act.To, Pattern: act.Pattern, Name: clip(act.Name, longestName)}
	if len(act.Nodes) == 1 {
		e.Action.Nodes = []string{clip(act.Nodes[0], longestName)}
	}
	e.Who = clip(e.Who, longestName)
	e.From = clip(e.From, longestName)
	e.Through = clip(e.Through, longestName)
	return e
}

// clip returns a copy of text, which is cut to most bytes and marked with "..." if it is longer.
func clip(text string, most int) string {
	if len(text) <= most {
		return strings.Clone(text) // it may be a part of a huge request
	}
	return strings.ToValidUTF8(text[:most], "") + "..."
}

// share sends a new audit entry to other nodes, so that it outlives this one, and drops the cached log of the mesh.
func (a *Admin) share(e AuditEntry) {
	a.cache.invalidate(mergedLogs)
	if a.Share != nil {
		a.Share(encodeLines(e))
	}
}

// Copies encodes this node's audit entries, including those copied from others, in batches for other nodes to keep. It
// leaves out the starts and stops that every member logs by itself.
func (a *Admin) Copies() (batches [][]byte) {
	var all []AuditEntry
	for e := range a.ownEntries {
		if !e.Action.Kind.seenByAll() {
			all = append(all, *e.AuditEntry)
		}
	}
	for _, e := range trimNewestFirst(all) {
		line := encodeLines(e.abridged())
		if last := len(batches) - 1; last >= 0 && len(batches[last])+len(line) <= maxBatchBytes {
			batches[last] = append(batches[last], line...)
		} else {
			batches = append(batches, line)
		}
	}
	return batches
}

// KeepCopies stores the audit entries in another node's batch that this node lacks, so that they outlive that node.
func (a *Admin) KeepCopies(batch []byte) {
	entries, _ := decodeLines(batch)
	a.copies.merge(slices.DeleteFunc(entries, func(e AuditEntry) bool {
		return e.Via == a.Name && (a.audit.has(e.id()) || a.events.has(e.id())) // a new node may have the name of one that is gone
	}))
	a.cache.invalidate(mergedLogs)
}
