package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// The kinds of changes that are recorded, and that Do does not make.
const (
	SetOption    Kind = "set-option" // Name, on Nodes[0]
	RaftOn       Kind = "raft-on"
	RaftOff      Kind = "raft-off"
	RaftRemove   Kind = "raft-remove" // the server Name
	RaftTransfer Kind = "raft-transfer"
	TakeBackup   Kind = "backup" // changes nothing, but copies the messages of all users
	BackupDone   Kind = "backup-done"
	BackupFailed Kind = "backup-failed"

	// These change the data directory of a stopped node.
	DiscardJournal Kind = "discard-journal"
	RecoverJournal Kind = "recover-journal"
	DiscardRaft    Kind = "discard-raft"
	DiscardCatalog Kind = "discard-catalog"
	RecoverRaft    Kind = "recover-raft"
	LeaveMesh      Kind = "leave-mesh"
)

// EventFileName is the name of the log of events in a data directory.
const EventFileName = "nsqmesh.events"

// Record adds an event to this node's log, and gives other nodes a copy. It sets When and Via. A nil Admin records nothing.
func (a *Admin) Record(e AuditEntry) {
	if a == nil {
		return
	}
	e.When, e.Via = time.Now(), a.Name
	e = e.brief()
	a.events.add(e)
	a.share(e)
}

// RecordStopped adds a change to the event file of a stopped node, which passes it on when it starts. It creates no file, because the
// caller may be another user than the node.
func RecordStopped(disk files.System, file string, e AuditEntry) error {
	l := auditLog{disk: files.On(disk), file: file, log: slog.New(slog.DiscardHandler)}
	if err := l.load(); err != nil || l.file == "" || len(l.entries) == 0 {
		return err
	}
	e.When, e.Via = time.Now(), l.latest(1)[0].Via
	e.Action.Nodes = []string{e.Via}
	line, err := json.Marshal(auditLine{auditFormat, e.brief()})
	if err != nil {
		return err
	}
	return l.disk.Append(file, fmt.Appendf(nil, "\n%s\n", line)) // a crash may have cut the last line
}

// RecordDrain records a drain that no request has started.
func (a *Admin) RecordDrain(ctx context.Context, through string, start func() error) error {
	p := planner{a: a, act: Action{Kind: DrainNode, Nodes: []string{a.Name}}, nodes: a.onlySelf()}
	plan := p.justBefore(ctx)
	err := start()
	if err == nil {
		a.Record(AuditEntry{Through: through, Action: p.act, Result: Result{OK: true, Summary: actions[DrainNode].done, Plan: plan}})
	}
	return err
}

// RecordBackup records the request with which a backup begins.
func (a *Admin) RecordBackup(req *http.Request) {
	a.recordBackup(req, TakeBackup, Result{OK: true, Summary: "began to copy the durable messages of all topics"})
}

// RecordBackupEnd records the request that says how a backup has ended. failure is empty for a complete one.
func (a *Admin) RecordBackupEnd(req *http.Request, failure string) {
	if failure != "" {
		a.recordBackup(req, BackupFailed, Result{Summary: failure})
		return
	}
	a.recordBackup(req, BackupDone, Result{OK: true, Summary: "stored a complete backup"})
}

func (a *Admin) recordBackup(req *http.Request, kind Kind, result Result) {
	if a == nil {
		return
	}
	a.Record(AuditEntry{
		Who: a.Gate.Sender(req).Name, From: a.Proxy.client(req), Through: "HTTP " + req.UserAgent(),
		Action: Action{Kind: kind}, Result: result,
	})
}

func (a *Admin) onlySelf() memberList {
	return memberList{{NodeRow: NodeRow{Name: a.Name, Self: true}}}
}

// RecordChanges wraps the nsqd API of this node and records the changes that arrive over the network, such as those from curl or nsqadmin.
// That includes the calls of other nodes' actions, because any client can send their user agent; mergeLogs leaves out those that an
// action explains. Publishes are not recorded, nor are creates of names that exist.
func (a *Admin) RecordChanges(h http.Handler) http.Handler { return recorder{a: a, next: h} }

// RecordLookupChanges is RecordChanges for the lookup API.
func (a *Admin) RecordLookupChanges(h http.Handler) http.Handler {
	return recorder{a: a, next: h, ofLookups: true}
}

// Names is what this node knows of topics. The lookup API has the same, at a cost that grows with the mesh.
type Names interface {
	Known(topic, channel string) bool
	Tombstoned(topic string) bool // on this node
	Holders(topic string) []api.Member
}

type recorder struct {
	a         *Admin
	next      http.Handler
	ofLookups bool
}

// kindByPath holds the Kind of change that a POST to each path makes.
var kindByPath = func() map[string]Kind {
	all := map[string]Kind{"/raft/on": RaftOn, "/raft/off": RaftOff, "/raft/remove": RaftRemove, "/raft/transfer": RaftTransfer}
	for kind, spec := range actions {
		all[spec.path] = kind
		if spec.about == ofQueue {
			all["/topic"+spec.path], all["/channel"+spec.path] = kind, kind
		}
	}
	return all
}()

// kindOf returns the kind of change that a request asks for, or nothing.
func kindOf(req *http.Request) Kind {
	switch {
	case req.Method == http.MethodPost:
		return kindByPath[req.URL.Path]
	case req.Method == http.MethodPut && strings.HasPrefix(req.URL.Path, "/config/"):
		return SetOption
	}
	return ""
}

func (r recorder) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	kind := kindOf(req)
	if kind == "" || kind == Publish || req.RemoteAddr == localCaller {
		r.next.ServeHTTP(w, req)
		return
	}
	act := r.actionOf(kind, req)
	if r.changesNothing(req, &act) {
		r.next.ServeHTTP(w, req)
		return
	}
	sender, stranger := r.a.Gate.Sender(req), r.a.Gate.Stranger(req)
	result := Result{OK: true, Summary: cmp.Or(actions[kind].done, "done"), Plan: kind.Plan()}
	if need := kind.Need(act.Topic, act.Channel); sender.May(need) || stranger.May(need) { // a refused request must cost other nodes nothing
		p := planner{a: r.a, act: act}
		p.nodes = r.reached(req, &p)
		result.Plan.Add(p.justBefore(req.Context()))
	}
	answer := &answerWriter{ResponseWriter: w, status: http.StatusOK}
	r.next.ServeHTTP(answer, req)
	if answer.status != http.StatusOK {
		return
	}
	changed := result.readAnswer(&act, answer.body.Bytes())
	if changed {
		who := cmp.Or(UserOf(req.Context()).Name, sender.Name)
		r.a.Record(AuditEntry{Who: who, From: r.a.Proxy.client(req), Through: "HTTP " + req.UserAgent(), Action: act, Result: result})
	}
}

// actionOf reads only the parameters that the route heeds, so that a stray one cannot falsify the event.
func (r recorder) actionOf(kind Kind, req *http.Request) Action {
	q, act := req.URL.Query(), Action{Kind: kind}
	switch noun, rest, _ := strings.Cut(req.URL.Path[1:], "/"); noun {
	case "channel":
		act.Topic, act.Channel = q.Get("topic"), q.Get("channel")
	case "topic":
		act.Topic = q.Get("topic")
	case "policy":
		act.Pattern = q.Get("pattern")
	case "client":
		act.Client = q.Get("address")
	case "raft":
		act.Name = cmp.Or(q.Get("server"), q.Get("to"))
	case "config":
		act.Name, act.Nodes = rest, []string{r.a.Name}
	case "drain":
		act.Nodes = []string{r.a.Name}
	}
	switch kind {
	case Tombstone, Untombstone, ForgetNode:
		act.Nodes = []string{q.Get("node")}
	case Move, MoveWaiting:
		act.IDs, act.To = q["id"], q.Get("to")
	case Requeue, ReleaseMessage, DropWaiting, SendBack:
		act.IDs = q["id"]
	case Replay, CreateChannel:
		act.From = q.Get("from")
	}
	return act
}

// changesNothing reports whether a request is a preview, or creates a name that exists, as many programs do at each start.
func (r recorder) changesNothing(req *http.Request, act *Action) bool {
	switch q := req.URL.Query(); {
	case act.Kind == Replay, actions[act.Kind].about == ofPattern:
		preview, _ := typed.Switch(cmp.Or(q.Get("preview"), "on")) // the route refuses other words
		return preview && q.Has("preview")
	case act.Kind == CreateTopic, act.Kind == CreateChannel:
		return r.a.Names != nil && r.a.Names.Known(act.Topic, act.Channel)
	}
	return false
}

// reached returns the nodes whose messages a call may drop. It follows the scopes of package httpapi.
func (r recorder) reached(req *http.Request, p *planner) memberList {
	topic, scope, everywhere := p.act.Topic, req.URL.Query().Get("scope"), false
	switch p.act.Kind {
	case DeleteTopic, DeleteChannel, EmptyTopic, EmptyChannel:
		if topic == "" {
			return nil
		}
	case DrainNode:
		return r.a.onlySelf()
	default:
		return nil
	}
	switch {
	case r.a.Names == nil, scope == "local" && !r.ofLookups:
	case p.act.Kind == EmptyTopic, p.act.Kind == EmptyChannel:
		everywhere = p.rules(req.Context(), topic).For(topic).Homed()
	case r.ofLookups:
		everywhere = true
	case strings.Contains(req.Header.Get("Accept"), "application/vnd.nsq"): // nsqadmin and actions visit every node
	default:
		everywhere = scope == "mesh" || p.act.Kind == DeleteChannel || !r.a.Names.Tombstoned(topic)
	}
	nodes := r.a.onlySelf()
	if !everywhere {
		return nodes
	}
	for _, m := range r.a.Names.Holders(topic) {
		if !m.Self {
			nodes = append(nodes, memberOf(&m))
		}
	}
	return nodes
}

// readAnswer completes the result of a call from the node's answer, and reports whether anything has changed.
func (r *Result) readAnswer(act *Action, body []byte) bool {
	switch act.Kind {
	case SetPolicy, ChangePolicy, DeletePolicy:
		var report api.PolicyChange
		if json.Unmarshal(body, &report) == nil {
			r.Summary, r.Policy, r.Plan = describeChange(act.Kind, report), &report, report.Plan()
		}
	case Replay:
		var moved api.Replay
		if json.Unmarshal(body, &moved) == nil {
			r.Summary, r.Plan = replayText(moved.Again, moved.Skipped), moved.Plan(act.Topic, act.Channel)
		}
	case Requeue, ReleaseMessage, Move, MoveWaiting, DropWaiting, SendBack:
		var taken api.Affected
		err := json.Unmarshal(body, &taken)
		if act.Kind == DropWaiting {
			r.Plan = act.dropped(taken.Messages)
		}
		return err != nil || taken.Messages > 0
	case SetOption:
		r.Summary = "set to " + string(body)
	}
	return true
}

// answerWriter keeps a copy of an answer.
type answerWriter struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

func (w *answerWriter) Write(b []byte) (int, error) {
	w.body.Write(b)
	return w.ResponseWriter.Write(b)
}

func (w *answerWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}
