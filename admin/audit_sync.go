package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin/internal/audit"
)

// The logs of the nodes overlap: changes are copied from node to node, and every node records the starts and stops of all
// others. So a node that merges them first asks each for the keys of its entries, unless they are the same as last time.
// Then it fetches every entry that it lacks from one node.

const (
	// routineSources is the number of other nodes from which the starts and stops of all are taken.
	routineSources = 2

	// mirrorLife is how long the mirror is kept without a reader.
	mirrorLife = time.Minute
)

// auditAnswer is the answer of /audit. If keys were asked for, it has those in the place of the entries.
type auditAnswer struct {
	Now time.Time `json:"now"`

	// Entries has the actions that were performed through this node.
	Entries []AuditEntry `json:"entries"`

	// Events has node events, and changes made through the HTTP APIs.
	Events []AuditEntry `json:"events"`

	// Copies has the actions and events that this node keeps for other nodes.
	Copies []AuditEntry `json:"copies"`

	logIndex
}

// logIndex lists the entries of one node.
type logIndex struct {
	// Sum is a checksum of the keys, and is never 0. It is absent if the answer has the entries
	// instead.
	Sum entryKey `json:"sum,omitempty"`

	// Keys has a hash of each entry. It is absent if the request has named the present Sum.
	Keys []entryKey `json:"keys,omitempty"`
}

// entryKey is a hash of an entry and of the list that it is in.
type entryKey uint64

func (k entryKey) String() string { return strconv.FormatUint(uint64(k), 36) }

// listedEntry is an entry with the number of its list in an auditAnswer.
type listedEntry struct {
	// list is 0 for an action, 1 for an event and 2 for a copy.
	list int

	*AuditEntry
}

// key returns a hash that identifies an audit entry, so that nodes can compare their logs without sending the entries.
func (e listedEntry) key() entryKey {
	h := fnv.New64a()
	fmt.Fprintln(h, e.list, e.When.UnixNano(), e.Via, e.Action.Kind, e.Action.Topic, e.Action.Channel, e.Action.Nodes)
	return entryKey(h.Sum64())
}

// lists returns the logs of actions, events and copies from other nodes, in the order that listedEntry.list indexes.
func (a *auditAnswer) lists() [3]*[]AuditEntry {
	return [...]*[]AuditEntry{&a.Entries, &a.Events, &a.Copies}
}

// add appends an audit entry to the log that it belongs to: actions, events or copies.
func (a *auditAnswer) add(e listedEntry) {
	list := a.lists()[e.list]
	*list = append(*list, *e.AuditEntry)
}

// ReadStream decodes an answer entry by entry, and cuts each to its bounds, so that the whole JSON
// is never in memory.
func (a *auditAnswer) ReadStream(body io.Reader) error {
	in := json.NewDecoder(&audit.Cutter{In: body})
	fields := map[json.Token]any{
		"now": &a.Now, "entries": &a.Entries, "events": &a.Events, "copies": &a.Copies, "sum": &a.Sum, "keys": &a.Keys,
	}
	return decodeEach(in, '{', func() error {
		name, err := in.Token()
		if err != nil {
			return err
		}
		switch field := fields[name].(type) {
		case nil: // a newer release has added it
			return in.Decode(new(json.RawMessage))
		case *[]AuditEntry:
			return decodeEach(in, '[', func() error {
				var e AuditEntry
				err := in.Decode(&e)
				*field = append(*field, e.bounded())
				return err
			})
		default:
			return in.Decode(field)
		}
	})
}

// decodeEach calls decode for each element of the next object or array, which may be null.
func decodeEach(in *json.Decoder, opening json.Delim, decode func() error) error {
	switch first, err := in.Token(); {
	case err != nil || first == nil:
		return err
	case first != opening:
		return fmt.Errorf("got %v instead of %v", first, opening)
	}
	for in.More() {
		if err := decode(); err != nil {
			return err
		}
	}
	_, err := in.Token()
	return err
}

// isRoutine reports whether the entry is an event of another node that every member logs alike, such as a start, so
// that few need to be asked for it. A crash with a count of lost messages is not: only some nodes know that.
func (e *AuditEntry) isRoutine() bool {
	aboutItself := slices.Contains(e.Action.Nodes, e.Via) // Via is the node that logged it
	countsLosses := e.Action.Kind == Crashed && e.Result.Summary != crashSummary
	return e.Action.Kind.seenByAll() && !aboutItself && !countsLosses
}

// ownEntries yields this node's logged actions, its events, and its copies of other nodes' entries, each log newest
// first. An entry is valid only during its yield.
func (a *Admin) ownEntries(yield func(listedEntry) bool) {
	for list, log := range []auditLog{a.audit, a.events, a.copies} {
		for e := range log.Backward {
			if !yield(listedEntry{list, e}) {
				return
			}
		}
	}
}

// AuditJSON returns the whole audit log of this node.
func (a *Admin) AuditJSON() (json.RawMessage, error) { return a.AuditPartJSON(nil) }

// AuditPartJSON serves /audit so that other nodes can sync this node's log cheaply. keys_unless=SUM lists the hashes of
// the entries, or none if their checksum, which is never 0, is still SUM. only=KEYS returns those entries.
// routine=false leaves out the starts and stops of other nodes.
func (a *Admin) AuditPartJSON(args url.Values) (json.RawMessage, error) {
	return a.AuditPartFor(context.Background(), args)
}

// AuditPartFor is AuditPartJSON without the ids of jobs that the user of ctx may not read.
func (a *Admin) AuditPartFor(ctx context.Context, args url.Values) (json.RawMessage, error) {
	answer := auditAnswer{Now: time.Now()}
	only := slices.Sorted(strings.SplitSeq(args.Get("only"), "."))
	for e := range a.ownEntries {
		switch {
		case args.Get("routine") == "false" && e.isRoutine():
		case args.Has("keys_unless"):
			key := e.key()
			answer.Keys = append(answer.Keys, key)
			answer.Sum += key
		case args.Has("only"):
			if _, wanted := slices.BinarySearch(only, e.key().String()); wanted {
				answer.add(e)
			}
		default:
			answer.add(e)
		}
	}
	if args.Has("keys_unless") {
		answer.Sum |= 1
	}
	if args.Get("keys_unless") == answer.Sum.String() {
		answer.Keys = nil
	}
	for _, list := range answer.lists() {
		*list = hideJobs(ctx, *list)
	}
	return json.Marshal(answer)
}

// logMirror holds the entries of all nodes, each once. It does not change after syncLogs has stored it.
type logMirror struct {
	// indexes lists the entries that each member had at the last sync, by its HTTP address.
	indexes map[string]logIndex

	entries map[entryKey]listedEntry
}

// store caches the audit entries that a node has sent, and returns the hashes under which they are cached.
func (m logMirror) store(answer *auditAnswer) (keys []entryKey) {
	for list, entries := range answer.lists() {
		for _, entry := range *entries {
			e := listedEntry{list, &entry}
			key := e.key()
			m.entries[key] = e
			keys = append(keys, key)
		}
	}
	return keys
}

// carryOver copies from the last mirror the entries that the members still list. It returns each listed key once, and
// assigns each entry that is still missing to the first member that has it.
func (m logMirror) carryOver(last *logMirror, members memberList) (keys []entryKey, toFetch map[*member][]string) {
	seen, toFetch := map[entryKey]bool{}, map[*member][]string{}
	for _, node := range members {
		for _, key := range m.indexes[node.addressOrID()].Keys {
			if seen[key] {
				continue
			}
			seen[key] = true
			keys = append(keys, key)
			if e, known := last.entries[key]; known {
				m.entries[key] = e
			} else if _, sent := m.entries[key]; !sent {
				toFetch[node] = append(toFetch[node], key.String())
			}
		}
	}
	return keys, toFetch
}

// syncLogs returns the union of the members' audit logs. These overlap, so it asks each member only for the hashes
// (keys) of its entries, and fetches from one member each entry that its cache, the mirror, lacks. The replies say
// which members failed to answer.
func (a *Admin) syncLogs(ctx context.Context, members memberList) (union auditAnswer, _ replies[auditAnswer]) {
	last := cmp.Or(a.mirror.Load(), &logMirror{})
	next := logMirror{map[string]logIndex{}, map[entryKey]listedEntry{}}
	longestRunning := members.longestRunning()
	get := func(m *member, args ...string) (*auditAnswer, error) {
		return fetch[auditAnswer](ctx, a, m, a.nsqd(m), "/audit"+Query(args...))
	}
	listed := ask(members, func(m *member) (*auditAnswer, error) {
		routine := strconv.FormatBool(m.Self || slices.Contains(longestRunning, m))
		return get(m, "keys_unless", last.indexes[m.addressOrID()].Sum.String(), "routine", routine)
	})
	for m, answer := range listed.answered() {
		switch known := last.indexes[m.addressOrID()]; answer.Sum {
		case 0: // the node has sent its entries instead of their keys
			next.indexes[m.addressOrID()] = logIndex{Keys: next.store(answer)}
		case known.Sum:
			next.indexes[m.addressOrID()] = known
		default:
			next.indexes[m.addressOrID()] = answer.logIndex
		}
	}
	keys, toFetch := next.carryOver(last, members)
	fetched := ask(members, func(m *member) (*auditAnswer, error) {
		if toFetch[m] == nil {
			return &auditAnswer{}, nil
		}
		return get(m, "only", strings.Join(toFetch[m], ".")) // the keys of three full logs take 42 kB
	})
	for i, r := range fetched {
		listed[i].err = cmp.Or(listed[i].err, r.err)
		listed[i].took += r.took
		if r.err != nil {
			continue
		}
		for _, key := range next.store(r.value) {
			if !slices.Contains(next.indexes[r.member.addressOrID()].Keys, key) { // cutting an older node's entry has changed its key
				keys = append(keys, key)
			}
		}
	}
	for _, key := range keys {
		if e, arrived := next.entries[key]; arrived {
			union.add(e)
		}
	}
	a.mirror.Store(&next)
	a.mirrorExpiry.Reset(mirrorLife)
	return union, listed
}

// longestRunning picks the few other members to ask for node starts and stops, which every member logs. It prefers
// permanent nodes with the longest uptime, because they have seen the most.
func (l memberList) longestRunning() memberList {
	others := slices.DeleteFunc(l.answering(), func(m *member) bool { return m.Self })
	slices.SortStableFunc(others, func(x, y *member) int {
		return cmp.Or(oneIf(x.Sidecar)-oneIf(y.Sidecar), cmp.Compare(x.StartTime, y.StartTime))
	})
	return others[:min(routineSources, len(others))]
}

// Package nodehttp finds this method by type assertion.
var _ interface{ ReadStream(io.Reader) error } = (*auditAnswer)(nil)
