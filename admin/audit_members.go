package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// memberInterval is the interval between checks of the member list.
const memberInterval = 2 * time.Second

// Run logs the starts, stops and failures of members until ctx is done. It also polls two of them, this node's
// neighbours, so that the web UI can show their last numbers if they fail.
func (a *Admin) Run(ctx context.Context) error {
	w := watcher{a: a, known: map[string]memberState{}}
	var following sync.WaitGroup
	defer following.Wait()
	checked := make(chan struct{}, 1)
	following.Go(func() { a.followNeighbours(ctx, checked, w.neighbours) })
	for pause := memberInterval; sleep.For(ctx, pause); pause = sleep.ToTick(memberInterval) {
		w.checkMembers(ctx)
		sleep.Signal(checked)
		w.checkReleases(ctx)
		if time.Since(w.removalAt) >= removalInterval {
			w.recordRemovals()
		}
	}
	w.recordRemovals()
	if len(w.known) > 0 { // other nodes may miss the event if they stop too
		w.record(Stopped, a.Name, "stopped")
	}
	return ctx.Err()
}

// watcher detects member events by comparing the member list with the previous one.
type watcher struct {
	a *Admin

	// known holds the state of each member at the last check, by id.
	known map[string]memberState

	// addresses holds the members' HTTP addresses and ids at the last check.
	addresses map[string]bool

	// version is the value of MeshVersion at the last check.
	version uint64

	// removalAt is the time of the last HistoryRemoved event.
	removalAt time.Time

	// followed holds the memberList of the neighbours. It is the only field that another goroutine
	// reads.
	followed atomic.Value
}

// memberState is what the watcher remembers of a member from one check to the next.
type memberState struct {
	// status is that of gossip, except that a suspect member keeps its previous one.
	status string

	// generation rises with each start of the member.
	generation uint64

	// followed is set if this node polled the member's counters when that was last alive.
	followed bool

	// release is the member's release of nsqmesh. It is empty unless the member is followed.
	release string

	// releaseOf is the generation that reported release, so that a restart causes a new request.
	releaseOf uint64
}

// neighbours returns the members whose counters this node polls, to tell what they held if they fail.
func (w *watcher) neighbours() memberList {
	followed, _ := w.followed.Load().(memberList)
	return followed
}

// checkMembers records how the members have changed since the last check, and chooses the
// neighbours again. If the list cannot be read, the next check catches up.
func (w *watcher) checkMembers(ctx context.Context) {
	version := w.a.MeshVersion()
	if version == w.version && version != 0 {
		return
	}
	var view api.Mesh
	if w.a.MeshMembers != nil {
		view.Members = w.a.MeshMembers()
	} else if w.a.own.lookupd.get(ctx, "/mesh?compare=false", &view) != nil {
		return
	}
	w.version = version
	w.recordEvents(ctx, &view)
	w.chooseNeighbours(&view)
}

// chooseNeighbours chooses the members whose counters this node polls, and drops what it knows of former members.
func (w *watcher) chooseNeighbours(view *api.Mesh) {
	all := membersOf(view)
	slices.SortFunc(all, func(x, y *member) int { return cmp.Compare(x.ID, y.ID) }) // nodes with similar names tend to fail together
	w.a.saveLastCounts(w.neighbours(), all)
	followed := all.neighbours()
	known := make(map[string]memberState, len(all))
	for _, m := range all {
		state, has := w.known[m.ID]
		if m.reachable() { // a failed member keeps its flag, which recordEvents needs when the member returns
			state.followed = slices.Contains(followed, m)
		}
		if !state.followed {
			state.release = "" // otherwise an upgrade would be recorded long after it happened
		}
		if has {
			known[m.ID] = state
		}
	}
	addresses := all.keys()
	w.a.dropCachedOf(func(address string) bool { return w.addresses[address] && !addresses[address] })
	w.known, w.addresses = known, addresses
	w.followed.Store(followed)
}

// recordEvents records the joins, starts, stops and crashes that explain how the members differ from the last check.
func (w *watcher) recordEvents(ctx context.Context, view *api.Mesh) {
	first := len(w.known) == 0
	for i := range view.Members {
		m := &view.Members[i]
		before, known := w.known[m.ID]
		now := before
		now.status = m.Status
		now.generation = m.Generation
		if now.status == "suspect" {
			now.status = cmp.Or(before.status, "alive")
		}
		if m.HTTPPort == 0 || m.Status == "unknown" { // what it announces about itself has not arrived yet
			continue
		}
		w.known[m.ID] = now
		restarted := known && before.generation < now.generation
		// A quick restart falls between two checks, and its new generation may be known while gossip still says "left".
		stoppedCleanly := before.status == "left" || m.CleanRestart || (now.status == "left" && before.status == "alive")
		wasDown := known && before.status != "alive"
		cameBack := (restarted || wasDown) && now.status == "alive"
		switch name := cmp.Or(m.Name, m.ID); {
		case first && !m.Self: // the first list shows no change of the others
		case !known && !m.Self:
			w.record(Joined, name, "joined the mesh")
		case restarted && !stoppedCleanly:
			// The counters of a member that this node does not poll may be hours old.
			w.recordCrash(m, keepIf(before.followed, w.a.lastKnown.lostInCrash(m.ID)))
		case first && w.a.events.lacksCleanStop(m.Name): // m is this node, which has just started
			w.recordCrash(m, api.Crash{Topics: w.a.ownTopics(ctx)})
		case cameBack && !restarted && before.status == "dead": // it has hung, or was cut off
			w.record(Started, name, "answers again")
		case cameBack, first:
			w.record(Started, name, "started")
		case before.status == "alive" && now.status == "left":
			w.record(Stopped, name, "stopped")
		case before.status == "alive" && now.status == "dead":
			w.record(Died, name, "stopped answering other nodes")
		}
	}
}

// lacksCleanStop reports whether the log has a start or failure of a node that no Stopped event follows.
func (l auditLog) lacksCleanStop(node string) bool {
	for e := range l.Backward {
		k := e.Action.Kind
		if slices.Contains([]Kind{Started, Crashed, Stopped, Died}, k) && slices.Equal(e.Action.Nodes, []string{node}) {
			return k != Stopped
		}
	}
	return false
}

// withoutFalseCrashes removes the crashes that observers have logged because they missed a node's clean stop. It
// recognizes them by the node's own log, which has a stop just before, and no crash.
func withoutFalseCrashes(events []AuditEntry) []AuditEntry {
	own := map[string][]AuditEntry{}
	for _, e := range events {
		if slices.Equal(e.Action.Nodes, []string{e.Via}) {
			own[e.Via] = append(own[e.Via], e)
		}
	}
	return slices.DeleteFunc(events, func(e AuditEntry) bool {
		if e.Action.Kind != Crashed || len(e.Action.Nodes) != 1 {
			return false
		}
		reportedUntil := func(kind Kind, until time.Time) bool {
			return slices.ContainsFunc(own[e.Action.Nodes[0]], func(report AuditEntry) bool {
				return report.Action.Kind == kind && report.When.After(e.When.Add(-duplicateWindow)) && report.When.Before(until)
			})
		}
		return reportedUntil(Stopped, e.When) && !reportedUntil(Crashed, e.When.Add(duplicateWindow))
	})
}

// checkReleases asks each member that this node polls for its release, once per restart, and logs an event if it
// changed.
func (w *watcher) checkReleases(ctx context.Context) {
	for _, m := range w.neighbours() {
		state := w.known[m.ID]
		if state.release != "" && state.releaseOf == state.generation {
			continue
		}
		v, err := fetch[api.Vitals](ctx, w.a, m, w.a.nsqd(m), vitalTarget)
		if err != nil {
			continue
		}
		if state.release != "" && state.release != v.Product {
			w.record(Upgraded, cmp.Or(m.Name, m.ID), "runs "+v.Product+" instead of "+state.release)
		}
		state.release, state.releaseOf = v.Product, state.generation
		w.known[m.ID] = state
	}
}

const crashSummary = "crashed and started again"

// recordCrash logs a Crashed event, with its loss if that was counted. Status gets only the crashes
// that this node knows best: its own, and those that it has counted.
func (w *watcher) recordCrash(m *api.Member, loss api.Crash) {
	loss.Node = cmp.Or(m.Name, m.ID)
	e := w.event(Crashed, loss.Node, crashSummary)
	if loss.Messages > 0 {
		e.Result.Summary += "; it has lost about " + Plural(loss.Messages, "message") + " that it had only in memory, unless they were finished just before"
	}
	if loss.Messages > 0 || m.Self {
		e.crash = &loss
	}
	w.a.crashes.add(e)
	w.a.events.add(e)
}

func (w *watcher) record(k Kind, node, text string) { w.a.events.add(w.event(k, node, text)) }

func (w *watcher) event(k Kind, node, text string) AuditEntry {
	return AuditEntry{When: time.Now(), Via: w.a.Name, Action: Action{Kind: k, Nodes: []string{node}}, Result: Result{OK: true, Summary: text}}
}

// removalInterval is the time for which removals are added up, so that a disk that stays full does not push out all other events.
const removalInterval = 5 * time.Minute

// recordRemovals logs an event for each topic that has lost retained messages to a full disk since the last call.
func (w *watcher) recordRemovals() {
	if w.a.RemovedEarly == nil {
		return
	}
	for topic, n := range w.a.RemovedEarly() {
		w.removalAt = time.Now()
		text := "removed " + Plural(n, "retained message") + " of " + topic + " early, because its disk is nearly full"
		action := Action{Kind: HistoryRemoved, Topic: topic, Nodes: []string{w.a.Name}}
		w.a.Record(AuditEntry{Action: action, Result: Result{OK: true, Summary: text}})
	}
}

// IsEvent reports whether k is a node event rather than a user's action.
func (k Kind) IsEvent() bool {
	return k.seenByAll() || k == Drained || k == Upgraded || k == HistoryRemoved
}
