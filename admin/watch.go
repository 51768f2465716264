package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const (
	memberInterval = 2 * time.Second  // interval between checks of the member list
	pollInterval   = 30 * time.Second // interval of background polls of each node
	smallMesh      = 10               // in a larger mesh that interval grows, so that a node at rest does not cost more there
)

// Run records member events and regularly polls each member's counters, so that the pages can show them while it is unreachable. It
// returns when ctx is done.
func (a *Admin) Run(ctx context.Context) error {
	w := watcher{a: a, known: map[string]memberState{}}
	memberTick, pollTick := time.NewTicker(memberInterval), time.NewTicker(pollInterval)
	defer memberTick.Stop()
	defer pollTick.Stop()
	var following sync.WaitGroup
	defer following.Wait()
	following.Go(func() { a.followNeighbours(ctx) })
	for {
		select {
		case <-ctx.Done():
			if len(w.known) > 0 { // other nodes may miss the event if they stop too
				w.record(Stopped, &api.Member{Name: a.Name}, "stopped")
			}
			return ctx.Err()
		case <-memberTick.C:
			w.checkMembers(ctx)
		case <-pollTick.C:
			a.pollNodes(ctx)
			pollTick.Reset(pollInterval * time.Duration(max(len(w.known), smallMesh)) / smallMesh)
		}
	}
}

// pollNodes polls the other nodes for their history and for the topics that hold messages.
func (a *Admin) pollNodes(ctx context.Context) {
	members, _, err := a.members(ctx)
	if err != nil {
		return
	}
	others := slices.DeleteFunc(members.withoutStock(), func(m *member) bool { return m.Self })
	for _, span := range []Span{Hour, Day} {
		target := historyTarget(span, GraphPoints, "")
		for _, r := range askAll[api.History](ctx, a, others, target) {
			a.lastKnown.storeHistory(r, target)
		}
	}
	a.pollHoldings(ctx, others)
}

// watcher detects member events by comparing the member list with the previous one.
type watcher struct {
	a     *Admin
	known map[string]memberState // by id
}

type memberState struct {
	status     string
	generation uint64
	release    string
}

func (w *watcher) checkMembers(ctx context.Context) {
	var view MeshView
	if w.a.own.lookupd.get(ctx, "/mesh?compare=false", &view) != nil {
		return
	}
	first := len(w.known) == 0
	for i := range view.Members {
		m := &view.Members[i]
		before, known := w.known[m.ID]
		now := memberState{m.Status, m.Generation, before.release}
		if now.status == "suspect" {
			now.status = cmp.Or(before.status, "alive")
		}
		if m.HTTPPort == 0 || m.Status == "unknown" { // its document has not arrived yet
			continue
		}
		w.known[m.ID] = now
		switch {
		case first && !m.Self:
		case !known && !m.Self:
			w.record(Joined, m, "joined the mesh")
		case known && before.generation < now.generation && before.status != "left":
			w.record(Crashed, m, w.crashText(m))
		case first && w.a.events.crashed(m.Name):
			w.record(Crashed, m, "crashed and started again")
		case known && before.status != "alive" && now.status == "alive", first:
			w.record(Started, m, "started")
		case known && before.status == "alive" && now.status == "left":
			w.record(Stopped, m, "stopped")
		case known && before.status == "alive" && now.status == "dead":
			w.record(Died, m, "stopped answering other nodes")
		}
		if now.status == "alive" && (before.status != "alive" || before.generation != now.generation || before.release == "") {
			w.checkRelease(ctx, m)
		}
	}
}

// crashed reports whether the log has no Stopped event for a node since its last start.
func (l *auditLog) crashed(node string) bool {
	for _, e := range l.latest(maxAuditEntries) {
		if k := e.Action.Kind; k.IsEvent() && slices.Equal(e.Action.Nodes, []string{node}) && k != Upgraded && k != Joined {
			return k != Stopped
		}
	}
	return false
}

// checkRelease records the release that a node runs after a start, and adds an Upgraded event if it changed.
func (w *watcher) checkRelease(ctx context.Context, m *api.Member) {
	one := &member{NodeRow: rowOfMember(m)}
	v, err := fetch[api.Vitals](ctx, w.a, one, w.a.nsqd(one), vitalTarget)
	if err != nil {
		return
	}
	now := w.known[m.ID]
	if now.release != "" && now.release != v.Product {
		w.record(Upgraded, m, "runs "+v.Product+" instead of "+now.release)
	}
	now.release = v.Product
	w.known[m.ID] = now
}

// crashText returns the text of a Crashed event, with the number of messages that the node had only in memory at the last poll.
func (w *watcher) crashText(m *api.Member) string {
	text := "crashed and started again"
	if n := w.a.lastKnown.lostInCrash(joinPort(m.BroadcastAddress, m.HTTPPort)); n > 0 {
		text += "; about " + Plural(n, "message") + " that it had only in memory are lost"
	}
	return text
}

func (w *watcher) record(k Kind, m *api.Member, text string) {
	w.a.events.add(AuditEntry{When: time.Now(), Via: w.a.Name, Action: Action{Kind: k, Nodes: []string{cmp.Or(m.Name, m.ID)}}, Result: Result{OK: true, Summary: text}})
}

// IsEvent reports whether k is a node event rather than a user's action.
func (k Kind) IsEvent() bool {
	return slices.Contains([]Kind{Joined, Started, Crashed, Stopped, Died, Upgraded}, k)
}

// RecordChanges wraps an HTTP API of this node and records the changes that arrive over the network, such as those from curl, nsqadmin
// or the CLI. That includes the calls of other nodes' pages, because any client can send their user agent; mergeLogs leaves out those
// that an action explains. Creates and publishes are not recorded.
func (a *Admin) RecordChanges(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		kind := kindByPath[req.URL.Path]
		recorded := kind != "" && !slices.Contains([]Kind{CreateTopic, CreateChannel, Publish}, kind)
		if !recorded || req.Method != http.MethodPost || req.RemoteAddr == localCaller {
			h.ServeHTTP(w, req)
			return
		}
		q, answer := req.URL.Query(), &statusWriter{ResponseWriter: w, status: http.StatusOK}
		ofPolicy := actions[kind].about == ofPattern
		if ofPolicy {
			answer.body = &bytes.Buffer{}
		}
		h.ServeHTTP(answer, req)
		if answer.status != http.StatusOK || q.Get("preview") == "true" && (kind == Replay || ofPolicy) { // a preview changes nothing
			return
		}
		e := AuditEntry{When: time.Now(), From: a.Proxy.client(req), Via: a.Name, Through: "HTTP " + req.UserAgent()}
		e.Who = a.Gate.Sender(req).Name
		e.Action = Action{Kind: kind, Topic: q.Get("topic"), Channel: q.Get("channel"), Pattern: q.Get("pattern"), To: q.Get("to"), Client: q.Get("address")}
		if node := q.Get("node"); node != "" {
			e.Action.Nodes = []string{node}
		} else if actions[kind].about == ofNode {
			e.Action.Nodes = []string{a.Name}
		}
		e.Result = Result{OK: true, Summary: actions[kind].done}
		if report := (api.PolicyChange{}); ofPolicy && json.Unmarshal(answer.body.Bytes(), &report) == nil {
			e.Result.Summary, e.Result.Policy = describeChange(kind, report), &report
		}
		a.events.add(e)
	})
}

// statusWriter remembers the status of an answer.
type statusWriter struct {
	http.ResponseWriter
	status int
	body   *bytes.Buffer // gets a copy; may be nil
}

func (w *statusWriter) Write(b []byte) (int, error) {
	if w.body != nil {
		w.body.Write(b)
	}
	return w.ResponseWriter.Write(b)
}

func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}
