package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin/internal/audit"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// auditFormat is the format of the lines that this program writes. Without a number a line has format 1.
const auditFormat = 1

// auditLine is an action in the file.
type auditLine struct {
	Format int `json:"format,omitempty"`
	AuditEntry
	Crash *api.Crash `json:"crash,omitempty"`
}

// auditLog holds the actions performed through this node, its events, or its copies of those of other nodes.
type auditLog struct{ *audit.Log[AuditEntry] }

// auditLines tells a log what it must know of entries.
var auditLines = audit.Codec[AuditEntry]{
	Encode: encodeLines, Decode: decodeLine,
	Kind:   func(e *AuditEntry) string { return string(e.Action.Kind) },
	When:   func(e *AuditEntry) time.Time { return e.When },
	IsSame: func(a, b *AuditEntry) bool { return a.When.Equal(b.When) && a.id() == b.id() },
}

func newAuditLog(disk files.System, file string, log *slog.Logger) auditLog {
	return auditLog{audit.New(auditLines, files.On(disk), file, log)}
}

// add records an entry, within its bounds.
func (l auditLog) add(e AuditEntry) { l.Add(e.bounded().clone()) }

// decodeLine returns the entry of a line within its bounds, or the format of a line that is too new.
func decodeLine(text []byte) (e AuditEntry, newerFormat int, err error) {
	var line auditLine
	if err := json.Unmarshal(text, &line); err != nil {
		return e, 0, err
	}
	if line.Format > auditFormat {
		return e, line.Format, nil
	}
	line.crash = line.Crash
	return line.bounded(), 0, nil
}

func encodeLines(entries ...AuditEntry) []byte {
	var text bytes.Buffer
	for _, e := range entries {
		_ = json.NewEncoder(&text).Encode(auditLine{auditFormat, e, e.crash}) // plain data cannot fail
	}
	return text.Bytes()
}

// trimNewestFirst sorts a list with the newest entry first, and shortens it as a log does.
func trimNewestFirst(list []AuditEntry) []AuditEntry {
	sortNewestFirst(list)
	slices.Reverse(list)
	list = auditLines.Trim(list)
	slices.Reverse(list)
	return list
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
