package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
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
}

// auditLog holds the actions performed through this node, or its events, oldest first. It keeps them in memory and in a file with
// one JSON object per line.
type auditLog struct {
	disk files.Volume
	file string // empty keeps them in memory only
	log  *slog.Logger

	mu      sleep.Mutex // held while the file is written
	entries []AuditEntry
	lines   int // in the file
}

// load reads the entries of earlier runs. It skips invalid lines, such as one that a crash truncated. A file in a newer format is
// left untouched, and this run's entries are kept in memory only.
func (l *auditLog) load() error {
	if l.file == "" {
		return nil
	}
	b, err := l.disk.ReadFile(l.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read audit log: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	newer := 0
	for text := range bytes.Lines(b) {
		var line auditLine
		l.lines++
		if json.Unmarshal(bytes.TrimPrefix(text, []byte(byteOrderMark)), &line) != nil {
			continue
		}
		if line.Format > auditFormat {
			newer = line.Format
			continue
		}
		l.entries = append(l.entries, line.AuditEntry)
	}
	l.entries = l.entries[max(len(l.entries)-maxAuditEntries, 0):]
	if newer > 0 {
		l.log.Error("audit log has a newer format, keeping new entries in memory only", "file", l.file, "format", newer)
		l.file = ""
	}
	if !bytes.HasSuffix(b, []byte("\n")) { // the next entry must not continue a broken line
		l.lines = 2 * maxAuditEntries
	}
	return nil
}

// add records an entry. A write error is only logged, because the action has already happened.
func (l *auditLog) add(e AuditEntry) {
	if e.Through == "" && !e.Action.Kind.IsEvent() { // other entries are already in the node's log
		l.log.Info("admin action", "who", e.Who, "from", e.From, "action", e.Action.Kind, "topic", e.Action.Topic,
			"channel", e.Action.Channel, "ok", e.Result.OK, "result", e.Result.Summary)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, e)
	if len(l.entries) > maxAuditEntries {
		l.entries = slices.Delete(l.entries, 0, 1)
	}
	if err := l.write(e); err != nil {
		l.log.Error("failed to write audit log", "err", err)
	}
}

// write appends an entry or, when the file has grown long, replaces it with those in memory.
func (l *auditLog) write(e AuditEntry) error {
	if l.file == "" {
		return nil
	}
	entries, long := []AuditEntry{e}, l.lines >= 2*maxAuditEntries
	if long {
		entries, l.lines = l.entries, 0
	}
	var text bytes.Buffer
	for _, one := range entries {
		if err := json.NewEncoder(&text).Encode(auditLine{auditFormat, one}); err != nil {
			return err
		}
	}
	l.lines += len(entries)
	if long {
		return l.disk.Replace(l.file, text.Bytes())
	}
	return l.disk.Append(l.file, text.Bytes())
}

// latest returns up to n entries, the latest first.
func (l *auditLog) latest(n int) []AuditEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := slices.Clone(l.entries[max(len(l.entries)-n, 0):])
	slices.Reverse(list)
	return list
}

// AuditJSON returns the audit log of this node, for other nodes.
func (a *Admin) AuditJSON() (json.RawMessage, error) {
	return json.Marshal(auditAnswer{time.Now(), a.audit.latest(maxAuditEntries), a.events.latest(maxAuditEntries)})
}

type auditAnswer struct {
	Now     time.Time    `json:"now"`
	Entries []AuditEntry `json:"entries"`
	Events  []AuditEntry `json:"events"` // node events, and changes made through the HTTP APIs
}

// auditTTL is how long a merged log is cached. Pages request it every two seconds, to mark events in their graphs.
const auditTTL = 10 * time.Second

// Audit returns the actions and events of all nodes, each timed by the clock of the node that recorded it.
func (a *Admin) Audit(ctx context.Context) (*Audit, error) {
	all, err := cached(ctx, a.cache, cacheKey{target: "merged logs"}, auditTTL, func() (*Audit, error) { return a.mergeLogs(context.Background()) })
	if err == nil && sightOf(ctx) != nil {
		return all.only(ctx), nil
	}
	return all, err
}

func (a *Admin) mergeLogs(ctx context.Context) (*Audit, error) {
	s, err := a.wholeState(ctx)
	if err != nil {
		return nil, err
	}
	replies := askAll[auditAnswer](ctx, a, s.members.withoutStock(), "/audit")
	all := &Audit{Coverage: replies.coverage("keeps no audit log because its admin pages are off"), Entries: []AuditEntry{}, Events: []AuditEntry{}}
	for _, answer := range replies.answered() {
		all.Entries = append(all.Entries, answer.Entries...)
		all.Events = append(all.Events, answer.Events...)
	}
	all.Events = slices.DeleteFunc(all.Events, func(e AuditEntry) bool {
		return e.Through == "HTTP "+api.QuietAgent && slices.ContainsFunc(all.Entries, e.isPartOf)
	})
	sortNewestFirst(all.Entries)
	all.Entries, all.Events = all.Entries[:min(len(all.Entries), maxAuditEntries)], mergeDuplicates(all.Events)
	return all, nil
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
		last := kept[max(len(kept)-50, 0):]
		if i := slices.IndexFunc(last, e.sameAs); i < 0 {
			kept = append(kept, e)
		} else if len(e.Result.Summary) > len(last[i].Result.Summary) { // keep the more detailed one
			last[i] = e
		}
	}
	return kept[:min(len(kept), maxAuditEntries)]
}

// duplicateWindow is the window in which different nodes record the same event, or a program such as nsqadmin calls all of them.
const duplicateWindow = 10 * time.Second

// isPartOf reports whether e, an HTTP call from the pages of another node, is one of those that performed an action.
func (e AuditEntry) isPartOf(action AuditEntry) bool {
	if e.When.Sub(action.When).Abs() >= duplicateWindow {
		return false
	}
	call, act := &e.Action, &action.Action
	sameKind := call.Kind == act.Kind || call.Kind == DeleteTopic && act.Kind == Tombstone && act.Delete
	return sameKind && (call.Topic == "" || call.Topic == act.Topic && call.Channel == act.Channel)
}

// sameAs reports whether two entries describe the same event, or the same change made on several nodes. A policy is changed on one node for
// all, so each of its entries is another change.
func (e AuditEntry) sameAs(f AuditEntry) bool {
	a, b := &e.Action, &f.Action
	starts := func(k Kind) bool { return k == Started || k == Crashed }
	return (a.Kind == b.Kind || starts(a.Kind) && starts(b.Kind)) && a.Topic == b.Topic && a.Channel == b.Channel && a.Pattern == "" && slices.Equal(a.Nodes, b.Nodes) &&
		slices.Equal(a.IDs, b.IDs) && e.When.Sub(f.When).Abs() < duplicateWindow
}
