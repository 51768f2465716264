package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

var blows = map[string]model.Blow{"cleanly": model.Stop, "kill": model.Kill, "power-cut": model.PowerCut, "wipe": model.Wipe,
	"damage": model.Kill}

// stop ends a node, at once or at one of its writes or syncs: within a second, unless the step allows longer.
func (w *world) stop(s Step) {
	n, blow := w.nodes[s.node()], blows[s.text("how", "cleanly")]
	if n == nil || n.process == nil {
		return
	}
	if blow == model.Stop {
		invariants.Sometimes("fault: a clean stop")
		w.mendDisk(n) // a clean stop promises nothing if it cannot write
		limit, grace := s.duration("kill-after", 0), w.stopGrace()
		if limit > 0 { // a kill may lose the answers that came before it
			grace = 0
		}
		var ended func()
		w.tell(func(m *model.Model) { ended = m.StopsWithGrace(n.number, grace) })
		w.stopWithin(n, limit)
		w.tell(func(*model.Model) { ended() })
	} else {
		w.crash(n, blow, s)
	}
	n.disk.setFault("") // a node may refuse to start on a bad disk
	w.tell(func(m *model.Model) { m.Down(n.number, blow) })
	if len(w.running()) == 0 && len(w.nodes) > 1 {
		invariants.Sometimes("fault: all nodes are down")
	}
	switch s.text("how", "") {
	case "wipe":
		invariants.Sometimes("fault: a disk is wiped")
		n.disk = nil
	case "damage":
		w.damage(n, s)
	}
}

// withCrash makes the call of a step. With crash=N that node crashes meanwhile: at its first write, sync or change of a
// directory from the start of the call on, or after it has made skip of them. It stays down for a while, and starts again.
func (w *world) withCrash(s Step, call func()) {
	victim := s.number("crash", 0)
	if victim == 0 {
		call()
		return
	}
	invariants.Sometimes("fault: a crash during a drain or a change of policy")
	var calling sync.WaitGroup
	calling.Go(call) // it takes time to reach a node, so the trap is set before
	w.awaitCrash(s)
	time.Sleep(s.duration("down", 0))
	w.start(stepf("start node=%d", victim))
	calling.Wait()
}

// awaitCrash is the crash of withCrash alone, for the work that nodes begin by themselves. The node stays down.
func (w *world) awaitCrash(s Step) {
	w.stop(stepf("stop node=%d how=%s at=any skip=%d within=%s",
		s.number("crash", 1), s.text("how", "kill"), s.number("skip", 0), s.text("within", "3s")))
}

// stopWithin stops a node cleanly. With a limit, it kills one that still waits for its consumers then, as an orchestrator does. That
// excuses nothing, because a stop saves first.
func (w *world) stopWithin(n *node, limit time.Duration) {
	if seeded.Sometimes(stopUnsaved, 1) {
		w.crash(n, model.Kill, Step{})
		return
	}
	if limit > 0 {
		n.process.stop()
		select {
		case <-n.process.ended:
		case <-time.After(limit):
			invariants.Sometimes("fault: a kill during a clean stop")
			w.crash(n, model.Kill, Step{})
			return
		}
	}
	w.halt(n)
}

// start starts a node, perhaps on a disk that something else has filled.
func (w *world) start(s Step) {
	if n := w.nodes[s.node()]; n != nil && n.process == nil && n.disk != nil {
		time.Sleep(10 * time.Millisecond) // no process starts in the millisecond in which the last one made its message ids
		w.tell(func(m *model.Model) { m.Up(n.number) })
		if s.text("disk", "") == "full" {
			w.tell(func(m *model.Model) { m.Disk(n.number, true, false) })
			invariants.Sometimes("fault: a start on a full disk")
			n.disk.setFault("full")
		}
		if n.disk.hasBadSector() { // the node tries it for files.SectorPatience before it listens
			fault := fmt.Sprint("bad sector at the start of node ", n.number)
			w.tell(func(m *model.Model) { m.Fault(fault, true) })
			defer w.tell(func(m *model.Model) { m.Fault(fault, false) })
		}
		w.boot(n)
	}
}

// erratic are the faults of a disk that strike now and then. The next time would be a second loss, which no status can foresee.
var erratic = []string{"flaky", "slow", "stall", "names"}

// lose ends a node only if the mesh says that all is well, as docs/appendix/replication.md tells operators to. The others must then go on, and
// nothing is lost if its disk is wiped, or a replica on it is damaged.
func (w *world) lose(s Step) {
	if !w.mayLoseOne(s) {
		return
	}
	for _, n := range w.running() {
		if fault := n.disk.currentFault(); slices.Contains(erratic, fault) && n.number != s.node() {
			w.mendDisk(n)
		}
	}
	w.tell(func(m *model.Model) { m.Vouch() })
	if n := w.nodes[s.node()]; s.text("how", "cleanly") == "cleanly" && n.disk.faulty() {
		s.Args = []string{"node=" + s.text("node", "1"), "how=kill"}
	}
	w.stop(s)
	time.Sleep(s.duration("for", model.Recovery))
	w.probe(s)
}

// mayLoseOne reports whether the mesh says that it survives the loss of any node.
func (w *world) mayLoseOne(s Step) bool {
	if len(w.running()) < max(3, len(w.nodes)) || w.nodes[s.node()] == nil || len(w.cuts) > 0 || w.degraded {
		return false
	}
	w.probe(s) // a copy learns that it cannot write only by trying
	time.Sleep(model.Settle)
	if slices.ContainsFunc(w.running(), func(n *node) bool { return n.disk.faulty() }) {
		time.Sleep(model.Settle)
	}
	if complaints, _ := w.health(); len(complaints) > 0 {
		invariants.Sometimes("check: the mesh warns of a loss")
		return false
	}
	return true
}

// forget makes the mesh forget the nodes that have lost their disks.
func (w *world) forget(Step) {
	for _, lost := range w.members() {
		if lost.disk == nil && slices.ContainsFunc(w.running(), func(n *node) bool {
			return w.call(n.number, lookupPort, "POST /mesh/forget", "", "node", lost.name).outcome == model.OK
		}) {
			invariants.Sometimes("fault: a node is forgotten")
			w.remove(lost)
		}
	}
}

func (w *world) remove(n *node) {
	delete(w.nodes, n.number)
	w.hasCatalog = false
	w.tell(func(m *model.Model) { m.Gone(n.number) })
}

// join starts a new node, with the next number.
func (w *world) join(Step) {
	if len(w.nodes) < maxNodes && len(w.running()) > 0 {
		n := w.addNode()
		w.hasCatalog = false
		invariants.Sometimes("fault: a node joins")
		w.tell(func(m *model.Model) { m.Up(n.number) })
		w.boot(n)
	}
}

// drain empties a node. If that succeeds, the node leaves for good or, with then=return, until a step starts it.
// With then=cancel or crash=N (withCrash) the drain is cancelled instead. With then=go-on that is left to
// "await-drain", so that other steps meet the drain.
func (w *world) drain(s Step) {
	w.awaitDrain(s)
	n := w.nodes[s.node()]
	if n == nil || n.process == nil || len(w.running()) < 2 {
		return
	}
	then := s.text("then", "leave")
	leave := (then == "leave" || then == "return") && s.text("crash", "") == ""
	var over func()
	w.tell(func(m *model.Model) { over = m.Drain(n.number) })
	if leave {
		w.mendDisk(n)
	}
	stay := map[bool]string{false: "true"}[leave]
	draining := n.process
	var a answer
	w.withCrash(s, func() {
		a = w.call(n.number, nsqdPort, "POST /drain", "", "wait", s.text("wait", "0s"), "timeout", s.text("timeout", "20s"), "stay", stay)
	})
	if n.process != draining && n.process != nil { // on a lossy link the call may have reached the new process, so that gets a cancel
		draining, a = n.process, answer{}
	}
	w.draining = n.number
	w.endDrain = func() {
		switch hasLeft := n.process == draining && w.followDrain(n, a, leave); {
		case hasLeft && then == "return":
			invariants.Sometimes("fault: a drained node returns")
			w.hasCatalog = false
			w.tell(func(m *model.Model) { m.Drained(n.number) })
		case hasLeft:
			w.remove(n)
		}
		w.tell(func(*model.Model) { over() })
	}
	if then != "go-on" {
		w.awaitDrain(s)
	}
}

// awaitDrain returns when no drain is under way.
func (w *world) awaitDrain(Step) {
	if w.endDrain != nil {
		w.endDrain()
		w.endDrain = nil
	}
}

// followDrain waits for the end of a drain, and cancels it unless the node has left.
func (w *world) followDrain(n *node, first answer, leave bool) (hasLeft bool) {
	var drain api.Drain
	answered := first.into(&drain)
	isOver := func() bool {
		return drain.State == "failed" || (!leave && (drain.State == "drained" || drain.State == "serving"))
	}
	for end := time.Now().Add(patience); answered && !isOver(); {
		if time.Now().After(end) {
			w.broken("progress", "the drain of node %d neither ends nor fails: %+v", n.number, drain)
			return false
		}
		time.Sleep(time.Second)
		answered = w.call(n.number, nsqdPort, "GET /drain", "").into(&drain)
	}
	if a := w.call(n.number, nsqdPort, "POST /drain/cancel", ""); a.outcome == model.OK || strings.Contains(a.text, "NOT_DRAINING") {
		return false
	}
	select {
	case <-n.process.ended:
		invariants.Sometimes("fault: a node is drained and leaves")
		w.halt(n)
		return true
	case <-time.After(patience):
		w.broken("progress", "node %d neither leaves nor lets its drain be cancelled", n.number)
		return false
	}
}

// moveLeader has the catalog group take a snapshot and choose a node as its leader.
func (w *world) moveLeader(s Step) {
	w.call(s.node(), lookupPort, "POST /raft/snapshot", "")
	w.call(s.node(), lookupPort, "POST /raft/transfer", "", "to", nodeName(s.node()))
}

// cut separates one or two nodes from another one, or from all others. Clients still reach all.
func (w *world) cut(s Step) {
	w.tell(func(m *model.Model) { m.Fault(model.Split, true) })
	invariants.Sometimes("fault: a split")
	if seeded.Sometimes(refuseInSplit, 1) {
		w.nodes[s.node()].disk.setFault("full")
	}
	side := []int{s.node(), s.number("also", s.node())}
	for other := 1; other <= w.lastNode+maxNodes; other++ {
		for _, one := range side {
			if slices.Contains(side, other) || s.number("from", other) != other {
				continue
			}
			if w.cuts = append(w.cuts, [2]int{one, other}); s.text("way", "both") == "both" {
				w.cuts = append(w.cuts, [2]int{other, one})
			}
		}
	}
	w.applyCuts()
}

// checkQuorum checks the answer to a change that the catalog group decides, and returns it.
func (w *world) checkQuorum(s Step, outcome model.Outcome) model.Outcome {
	reaches := func(n *node) bool {
		return n.number != s.node() && !slices.Contains(w.cuts, [2]int{s.node(), n.number})
	}
	if !w.hasCatalog || slices.ContainsFunc(w.running(), reaches) {
		return outcome
	}
	invariants.Sometimes("check: a node without a quorum changes no name")
	if outcome == model.OK {
		w.broken("quorum", "node %d reaches no other node, and says OK to: %v", s.node(), s)
	}
	return outcome
}

// applyCuts cuts the ways between the hosts that the nodes have now: a crash makes a new one.
func (w *world) applyCuts() {
	for _, cut := range w.cuts {
		if from, to := w.nodes[cut[0]], w.nodes[cut[1]]; from != nil && to != nil && from.host != nil && to.host != nil {
			w.net.Cut(from.host, to.host)
		}
	}
}

// degradeLinks slows down the whole network, for clients too. Loss is in packets of a thousand.
func (w *world) degradeLinks(s Step) {
	w.tell(func(m *model.Model) { m.Fault(model.BadLinks, true) })
	w.setLinks(s)
	w.degraded = true
	invariants.Sometimes("fault: slow or lossy links")
}

func (w *world) setLinks(s Step) {
	w.net.SetLatency(s.duration("delay", w.script[0].duration("delay", simnet.DefaultLatency)))
	w.net.SetLoss(s.number("loss", 0))
	w.net.SetBandwidth(s.number("bytes-per-second", 0))
}

// breakDisk gives a disk a fault: it has room for small topics, for none, or no byte, its reads, its writes or its syncs fail, one in ten writes and syncs does, no name
// can change, one in four syncs takes seconds, or the next sync of each log does.
// Another program has filled it, so removing retained messages would not help, and is not excused.
func (w *world) breakDisk(s Step) {
	if n := w.nodes[s.node()]; n != nil && n.process != nil {
		fault := s.text("fault", "full")
		w.tell(func(m *model.Model) { m.Disk(n.number, true, false) })
		n.disk.setFault(fault)
	}
}

func (w *world) mendDisk(n *node) {
	if n.disk != nil && n.disk.faulty() {
		n.disk.setFault("")
		w.tell(func(m *model.Model) { m.Disk(n.number, false, false) })
	}
}

// heal ends all faults of the network and the disks.
func (w *world) heal(Step) {
	w.net.Heal()
	w.setLinks(Step{})
	w.cuts, w.degraded = nil, false
	for _, n := range w.members() {
		w.mendDisk(n)
	}
	w.tell(func(m *model.Model) {
		m.Fault(model.Split, false)
		m.Fault(model.BadLinks, false)
	})
}
