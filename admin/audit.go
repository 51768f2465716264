package admin

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/httpapi/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// maxAuditEntries is the number of entries that a node keeps in memory. Its file holds up to twice as many.
const maxAuditEntries = 1000

// auditFormat is the format of the lines that this program writes. Without a number a line has format 1.
const auditFormat = 1

// byteOrderMark begins files that some editors save.
const byteOrderMark = "\ufeff"

// auditLine is an action in the file.
type auditLine struct {
	Format int `json:"format,omitempty"`
	AuditEntry
	Crash *api.Crash `json:"crash,omitempty"`
}

// auditLog holds the actions performed through this node, or its events, oldest first. It keeps them in memory and in a file with
// one JSON object per line.
type auditLog struct {
	disk files.Volume

	// file is empty if the entries are kept in memory only.
	file string

	log *slog.Logger

	// mu guards the fields below. It is held while the file is written.
	mu sleep.Mutex

	// entries may exceed maxAuditEntries by a tenth before it is trimmed.
	entries []AuditEntry

	// lines counts the lines in the file. From twice maxAuditEntries on, the next write replaces the
	// file; load sets that value to force this.
	lines int
}

// load reads the entries of earlier runs. It skips invalid lines, such as one that a crash truncated. A file in a newer format is
// left untouched, and this run's entries are kept in memory only.
func (l *auditLog) load() error {
	if l.file == "" {
		return nil
	}
	var read decodedLines
	err := l.disk.StreamAround(l.file, func(in io.Reader) (err error) {
		read, err = decodeLines(in)
		return err
	})
	damaged := errors.Is(err, files.ErrBadSector)
	switch {
	case damaged:
		l.log.Error("failed to read a part of a log of events", "file", l.file, "err", err)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("read audit log: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries, l.lines = trim(read.entries), read.lines
	switch {
	case read.newerFormat > 0:
		l.log.Error("audit log has a newer format, keeping new entries in memory only", "file", l.file, "format", read.newerFormat)
		l.file = ""
	case damaged, read.oversized: // an append to a damaged file might fail
		l.rewrite()
	case read.endsInLine: // rewrite the file next time, so that no entry continues a broken line
		l.lines = 2 * maxAuditEntries
	}
	return nil
}

// decodedLines is the content of a log file, or of a batch of copies.
type decodedLines struct {
	entries []AuditEntry

	// lines also counts those that cannot be decoded.
	lines int

	// newerFormat is the format of any line that is too new to be read, or 0.
	newerFormat int

	// oversized is set if some entry was far beyond its bounds.
	oversized bool

	// endsInLine is set if the last line lacks its newline.
	endsInLine bool
}

// decodeLines returns the entries that it can read, within their bounds. It fails only if in does.
func decodeLines(in io.Reader) (d decodedLines, _ error) {
	cutter := &jsonCutter{in: in}
	lines := bufio.NewReader(cutter)
	for {
		text, err := lines.ReadBytes('\n')
		var line auditLine
		switch {
		case json.Unmarshal(bytes.TrimPrefix(text, []byte(byteOrderMark)), &line) != nil:
		case line.Format > auditFormat:
			d.newerFormat = line.Format
		default:
			line.crash = line.Crash
			d.entries = append(d.entries, line.bounded())
		}
		if errors.Is(err, io.EOF) {
			d.oversized, d.endsInLine = cutter.hasCut, len(text) > 0
			return d, nil
		}
		if err != nil {
			return d, err
		}
		d.lines++
	}
}

func encodeLines(entries ...AuditEntry) []byte {
	var text bytes.Buffer
	for _, e := range entries {
		_ = json.NewEncoder(&text).Encode(auditLine{auditFormat, e, e.crash}) // plain data cannot fail
	}
	return text.Bytes()
}

// trim shortens a list, oldest first, to maxAuditEntries. It removes the oldest of the most frequent kind, so that a thousand nodes that
// start, or a script that creates topics, push out no delete.
func trim(list []AuditEntry) []AuditEntry {
	if len(list) <= maxAuditEntries {
		return list
	}
	counts, surplus := map[Kind]int{}, map[Kind]int{}
	for i := range list {
		counts[list[i].Action.Kind]++
	}
	kinds := slices.Sorted(maps.Keys(counts))
	for range len(list) - maxAuditEntries {
		most := slices.MaxFunc(kinds, func(a, b Kind) int { return counts[a] - counts[b] })
		counts[most]--
		surplus[most]++
	}
	return slices.DeleteFunc(list, func(e AuditEntry) bool {
		surplus[e.Action.Kind]--
		return surplus[e.Action.Kind] >= 0
	})
}

// trimNewestFirst sorts a list with the newest entry first, and shortens it as trim does.
func trimNewestFirst(list []AuditEntry) []AuditEntry {
	sortNewestFirst(list)
	slices.Reverse(list)
	list = trim(list)
	slices.Reverse(list)
	return list
}

// add records an entry, within its bounds.
func (l *auditLog) add(e AuditEntry) {
	e = e.bounded().clone()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, e)
	l.write(e)
}

// merge inserts the entries that the log lacks, in the order of their times.
func (l *auditLog) merge(entries []AuditEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var added []AuditEntry
	sortNewestFirst(entries)
	for _, e := range slices.Backward(entries) {
		if l.indexOf(e.id()) >= 0 {
			continue
		}
		at := len(l.entries)
		for at > 0 && l.entries[at-1].When.After(e.When) {
			at--
		}
		l.entries = slices.Insert(l.entries, at, e)
		added = append(added, e)
	}
	l.write(added...)
}

func (l *auditLog) has(id entryID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.indexOf(id) >= 0
}

// indexOf returns the index of an entry, or -1 if the log lacks it. l.mu is held.
func (l *auditLog) indexOf(id entryID) int {
	for i := range l.entries {
		if e := &l.entries[i]; e.When.UnixNano() == id.when && e.id() == id {
			return i
		}
	}
	return -1
}

// write persists entries that were just added. It appends them to the file, or rewrites a file that has grown long. An error
// is only logged, because the action has already happened. l.mu is held.
func (l *auditLog) write(entries ...AuditEntry) {
	if len(l.entries) > maxAuditEntries+maxAuditEntries/10 { // trimming moves all entries, so it is done rarely
		l.entries = trim(l.entries)
	}
	if l.file == "" || len(entries) == 0 {
		return
	}
	if l.lines >= 2*maxAuditEntries {
		l.rewrite()
		return
	}
	l.lines += len(entries)
	if err := l.disk.Append(l.file, encodeLines(entries...)); err != nil {
		l.log.Error("failed to write audit log", "err", err)
	}
}

// rewrite replaces the file with the entries in memory. l.mu is held.
func (l *auditLog) rewrite() {
	l.lines = len(l.entries)
	if err := l.disk.Replace(l.file, encodeLines(l.entries...)); err != nil {
		l.log.Error("failed to write audit log", "err", err)
	}
}

// backward yields the entries without copying them, the latest first. It holds l.mu meanwhile.
func (l *auditLog) backward(yield func(*AuditEntry) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = trim(l.entries)
	for i := range slices.Backward(l.entries) {
		if !yield(&l.entries[i]) {
			return
		}
	}
}

// mergedLogs is the key of the merged log in the cache. The answers that it is made of begin with it, so they are
// invalidated together.
const mergedLogs = "/audit"

// auditTTL is how long a merged log is cached. Pages request it every two seconds, to mark events in their graphs.
const auditTTL = 10 * time.Second

// Audit returns the actions and events of all nodes, each timed by the clock of the node that recorded it.
func (a *Admin) Audit(ctx context.Context) (*Audit, error) {
	all, err := cached(ctx, a.cacheOf(ctx), cacheKey{target: mergedLogs}, auditTTL, func() (*Audit, error) { return a.mergeLogs(detached(ctx)) })
	if err != nil {
		return nil, err
	}
	if topicFilterOf(ctx) != nil {
		all = all.only(ctx)
	}
	return &Audit{Coverage: all.Coverage, Entries: hideJobs(ctx, all.Entries), Events: all.Events}, nil
}

// mergeLogs fetches the logs of all nodes, and merges them so that each action and event appears once.
func (a *Admin) mergeLogs(ctx context.Context) (*Audit, error) {
	if a.onlyStock() {
		return nil, errOnlyStock
	}
	s, err := a.wholeState(ctx)
	if err != nil {
		return nil, err
	}
	union, replies := a.syncLogs(ctx, s.members.withoutStock())
	for _, r := range replies {
		if r.member.Self && nodehttp.Forbidden(r.err) { // a command asks with its user's token, and an empty log would mislead her
			return nil, r.err
		}
	}
	all := &Audit{Coverage: replies.coverage("keeps no audit log because its web UI is off"), Entries: []AuditEntry{}}
	all.Entries = append(all.Entries, union.Entries...)
	all.Events = union.Events
	all.addCopies(union.Copies)
	all.Events = slices.DeleteFunc(all.Events, func(e AuditEntry) bool {
		return e.Through == "HTTP "+api.QuietAgent && slices.ContainsFunc(all.Entries, e.isPartOf)
	})
	all.Entries = trimNewestFirst(all.Entries)
	all.Events = mergeDuplicates(withoutFalseCrashes(all.Events))
	return all, nil
}

// addCopies adds the audit entries that survive only as copies on other nodes. Actions of the admin API, whose Through
// is empty, go to Entries, and all else to Events.
func (a *Audit) addCopies(copies []AuditEntry) {
	listed := map[entryID]bool{}
	for _, e := range slices.Concat(a.Entries, a.Events) {
		listed[e.id()] = true
	}
	for _, e := range copies {
		switch {
		case listed[e.id()] && e.namesJob(): // its node hides the id from nodes without a token
			if i := slices.IndexFunc(a.Entries, func(own AuditEntry) bool { return own.id() == e.id() }); i >= 0 {
				a.Entries[i].setJob(e.Action.Name)
			}
		case listed[e.id()]:
		case e.Through == "" && e.Action.Kind.Known():
			e.Result.Action = e.Action // a copy leaves it out to save space
			a.Entries = append(a.Entries, e)
		default:
			a.Events = append(a.Events, e)
		}
		listed[e.id()] = true
	}
}

// Latest returns actions and events together, the latest first.
func (a *Audit) Latest() []AuditEntry {
	all := slices.Concat(a.Entries, a.Events)
	sortNewestFirst(all)
	return all
}

func sortNewestFirst(list []AuditEntry) {
	slices.SortStableFunc(list, func(x, y AuditEntry) int { return y.When.Compare(x.When) })
}

// mergeDuplicates sorts events newest first and merges those that several nodes recorded.
func mergeDuplicates(list []AuditEntry) []AuditEntry {
	sortNewestFirst(list)
	kept := []AuditEntry{}
	for _, e := range list {
		last := kept[max(len(kept)-50, 0):] // duplicates are close in time, so a short look back finds them
		i := len(last) - 1
		for i >= 0 && !e.sameAs(last[i]) {
			i--
		}
		otherChangeBetween := i >= 0 && slices.ContainsFunc(last[i:], e.isFollowedBy) // an example is pause, unpause, pause
		if i < 0 || otherChangeBetween {
			kept = append(kept, e)
			continue
		}
		plan := e.Result.Plan // each node has counted what its own call took
		plan.Add(last[i].Result.Plan)
		if len(e.Result.Summary) > len(last[i].Result.Summary) { // keep the more detailed one
			last[i] = e
		}
		last[i].Result.Plan = plan
	}
	return trimNewestFirst(kept)
}

// isFollowedBy reports whether later is a different kind of change to the same queue or node. It keeps two pauses with
// an unpause between them from being merged as duplicates.
func (e AuditEntry) isFollowedBy(later AuditEntry) bool {
	a, b := &e.Action, &later.Action
	sameQueue := a.Topic != "" && a.queue() == b.queue()
	sameNode := actions[a.Kind].about == ofNode && actions[b.Kind].about == ofNode && slices.Equal(a.Nodes, b.Nodes)
	return (sameQueue || sameNode) && a.Kind != b.Kind
}

// duplicateWindow is the window in which different nodes record the same event, or a program such as nsqadmin calls all of them.
const duplicateWindow = 10 * time.Second

// isPartOf reports whether e logs one of the HTTP calls by which another node performed action, and so duplicates it.
// Creating a channel also creates its topic, and a tombstone may also delete one.
func (e AuditEntry) isPartOf(action AuditEntry) bool {
	if e.When.Sub(action.When).Abs() >= duplicateWindow {
		return false
	}
	call, act := &e.Action, &action.Action
	if call.Kind == CreateTopic && act.Kind == CreateChannel {
		return call.Topic == act.Topic
	}
	sameKind := call.Kind == act.Kind || (call.Kind == DeleteTopic && act.Kind == Tombstone && act.Delete)
	namesNoQueue := call.Topic == ""
	return sameKind && (namesNoQueue || (call.Topic == act.Topic && call.Channel == act.Channel))
}

// sameAs reports whether two entries describe the same event, or the same change made on several nodes. Changes of policies,
// users and options are recorded only once, so they are never duplicates.
func (e AuditEntry) sameAs(other AuditEntry) bool {
	a, b := &e.Action, &other.Action
	starts := func(k Kind) bool { return k == Started || k == Crashed }
	sameKind := a.Kind == b.Kind || (starts(a.Kind) && starts(b.Kind))
	sameSubject := a.Topic == b.Topic && a.Channel == b.Channel && slices.Equal(a.Nodes, b.Nodes) && a.Client == b.Client
	sameArguments := slices.Equal(a.IDs, b.IDs) && a.From == b.From && a.To == b.To
	recordedOnce := a.Pattern != "" || a.Name != "" || b.Name != ""
	return sameKind && sameSubject && sameArguments && !recordedOnce && e.Who == other.Who && e.When.Sub(other.When).Abs() < duplicateWindow
}
