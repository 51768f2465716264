package admin

import (
	"slices"
)

// A change outlives the node that recorded it, because other nodes keep copies (node.Witnesses). A batch of copies has the lines of a log file.

const maxBatchBytes = 256 << 10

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
	entries := slices.DeleteFunc(auditLines.DecodeAll(batch), func(e AuditEntry) bool {
		return e.Via == a.Name && (a.audit.Has(&e) || a.events.Has(&e)) // a new node may have the name of one that is gone
	})
	sortNewestFirst(entries)
	a.copies.Merge(entries)
	a.cache.invalidate(mergedLogs)
}
