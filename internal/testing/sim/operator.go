package sim

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// The operator of this file is impatient. She knows only the signals that docs/operations.md names, and destroys a
// disk at the first moment that they allow. Unlike the other steps, she never looks at the journals herself.

const renewArgs = "node=N count=N after=check|ready|drain names=old|new how=cleanly|kill|power-cut"

// operatorPoll is the time between two looks at a signal.
const operatorPoll = 250 * time.Millisecond

// renewDisks replaces the disks of a mesh that has a backlog, and mostly a replica that lags.
func (p *planner) renewDisks() {
	const topic = "topic=renewed"
	nodes := some(p, p.members(), 3)
	after := pick(p, "check", "drain")
	if p.storage == "replicas=3" && len(p.members()) == 3 { // in a larger mesh, another node may fill the vacancy
		after = pick(p, "check", "drain", "ready")
	}
	p.add("restore")
	raises := after == "check" && p.IntN(3) == 0
	if raises {
		p.beginTopic("renewed", "{,durability=memory}")
	} else {
		p.beginTopic("renewed", p.storage+anyOrder)
	}
	p.add("%s node=%d", pick(p, "stop", "stop", "discard", "look"), nodes[0])
	p.add("publish node=%d %s count=40 size=5000 by=tcp-batch", nodes[1], topic)
	p.add("links {,bytes-per-second=50000,bytes-per-second=50000}")
	p.add("start node=%d", nodes[0])
	if raises {
		p.add("policy node=NODE %s %s", topic, p.storage)
	}
	p.add("traffic node=%d %s count={0,20} every=1s", nodes[0], topic)
	names := pick(p, "old", "new")
	if after == "ready" {
		names = "old"
	}
	p.add("renew node=%d after=%s names=%s how={cleanly,kill,power-cut}", nodes[2], after, names)
}

// renew replaces all machines by empty ones, or count of them, from the step's node on. Before each she waits for
// mesh --check --strict, for the success of its drain, or for the readiness of the previous one. A signal that does
// not come ends the step.
func (w *world) renew(s Step) {
	all, after := w.members(), s.text("after", "check")
	if len(w.running()) < max(3, len(all)) || (after == "ready" && len(all) != 3) {
		return
	}
	newest := all[0]
	for i := range min(len(all), s.number("count", len(all))) {
		old := all[(s.node()-1+i)%len(all)]
		switch {
		case after == "drain":
			if !w.drainForGood(old) {
				return
			}
		case after == "ready" && i > 0:
			isReady := func() bool { return w.call(newest.number, nsqdPort, "GET /health/ready", "").outcome == model.OK }
			if !await(func() bool { return isReady() && !w.awaitsVote(newest) }) {
				return
			}
			invariants.Sometimes("fault: a disk is destroyed once the previous node is ready")
			w.destroy(old, s)
		default:
			if !await(func() bool { return w.passesStrictCheck(newest, len(all)) }) {
				return
			}
			invariants.Sometimes("fault: a disk is destroyed after a strict check")
			w.destroy(old, s)
		}
		newest = w.succeed(old, s.text("names", "old") == "old")
		w.renewed++
	}
}

// awaitsVote reports whether a candidate for the catalog group has no vote yet. The manual warns that it is ready anyway.
func (w *world) awaitsVote(n *node) bool {
	var group api.Raft
	answered := w.call(n.number, lookupPort, "GET /raft", "").into(&group)
	return answered && group.Candidate && (group.Role == "none" || group.Role == "spare")
}

// await reports whether a signal comes in time.
func await(signal func() bool) bool {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(operatorPoll) {
		if signal() {
			return true
		}
	}
	return false
}

// destroy ends a node and takes its disk away.
func (w *world) destroy(n *node, s Step) {
	w.stop(stepf("stop node=%d how=%s", n.number, s.text("how", "kill")))
	n.disk = nil
	w.tell(func(m *model.Model) { m.Down(n.number, model.Wipe) })
}

// drainForGood reports whether a node's drain has succeeded. The replicated backlog must then be on two of the
// remaining disks.
func (w *world) drainForGood(n *node) bool {
	var check func(disksWith func(name string) int)
	w.tell(func(m *model.Model) { check = m.Redundancy() })
	w.drain(stepf("drain node=%d timeout=1m", n.number))
	if w.nodes[n.number] != nil {
		return false
	}
	invariants.Sometimes("fault: a disk is destroyed after its drain")
	w.tell(func(*model.Model) { check(func(name string) int { return w.witness.disksAmong(w.nodes, name) }) })
	return true
}

// succeed starts an empty machine in the place of one that is gone. It has another address. If it has another name
// too, she makes the mesh forget the old one.
func (w *world) succeed(old *node, keepsName bool) *node {
	if keepsName {
		w.remove(old)
	} else {
		await(func() bool {
			w.forget(Step{})
			return w.nodes[old.number] == nil
		})
	}
	n := w.addNode()
	if keepsName {
		n.name = old.name
	}
	w.tell(func(m *model.Model) { m.Up(n.number) })
	w.boot(n)
	return n
}

// discard stops a node and removes its replicas, as nsqmesh journal discard does, once the strict check allows that.
func (w *world) discard(s Step) {
	n := w.nodes[s.node()]
	if n == nil || n.process == nil || !await(func() bool { return w.passesStrictCheck(n, len(w.nodes)) }) {
		return
	}
	invariants.Sometimes("fault: replicas are discarded")
	w.stop(s)
	must(os.RemoveAll(filepath.Join(n.disk.dir, "journal", "replicas")))
}

// passesStrictCheck runs the code of mesh --check --strict against a node. If it passes, the model takes it at its word.
func (w *world) passesStrictCheck(at *node, expect int) bool {
	var passed func()
	w.tell(func(m *model.Model) { passed = m.StrictCheck() })
	err := w.checkStrictly(at, expect)
	if w.say("  the strict check at %s: %v", nodeName(at.number), err); err == nil {
		w.tell(func(*model.Model) { passed() })
	}
	return err == nil
}

func (w *world) checkStrictly(at *node, expect int) error {
	lookupd := w.caller(ip(at.number) + lookupPort)
	report := admin.MeshCheck{Mesh: new(api.Mesh)}
	if err := lookupd(w.lasting, "GET", "/mesh", nil, report.Mesh); err != nil {
		return err
	}
	if err := report.CheckStrictly(expect); err != nil {
		return err
	}
	state, err := w.meshState(at)
	if err != nil {
		return err
	}
	return state.Overview().CheckStrictly()
}

// meshState returns what a command would see through a node. That node's own admin API must not be
// asked for it, because it calls the other nodes over the real network.
func (w *world) meshState(at *node) (*admin.MeshState, error) {
	outside := &admin.Outside{Lookupd: w.caller(ip(at.number) + lookupPort), Nsqd: w.caller}
	a := admin.New(admin.Options{Name: at.name, Address: ip(at.number) + nsqdPort, Outside: outside, Log: slog.New(slog.DiscardHandler)})
	defer a.Close()
	return a.State(w.lasting)
}

// caller returns a client of an HTTP port on the simulated network.
func (w *world) caller(address string) admin.Call {
	port := nodehttp.Port{Client: w.http, URL: "http://" + address}
	return func(ctx context.Context, method, target string, body []byte, into any) error {
		return port.Call(ctx, nodehttp.Request{Method: method, Target: target, Body: body}, into)
	}
}
