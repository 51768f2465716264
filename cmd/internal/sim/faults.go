package sim

import (
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/model"
	"github.com/nsqmesh/nsqmesh/gossip/simnet"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

var blows = map[string]model.Blow{"cleanly": model.Stop, "kill": model.Kill, "power-cut": model.PowerCut, "wipe": model.Wipe,
	"damage": model.Kill}

// stop ends a node, at once or in the middle of its next sync.
func (w *world) stop(s Step) {
	n, blow := w.nodes[s.node()], blows[s.text("how", "cleanly")]
	if n == nil || n.process == nil {
		return
	}
	if blow == model.Stop {
		w.mendDisk(n) // a clean stop promises nothing if it cannot write
		w.tell(func(m *model.Model) { m.Stopping(n.number) })
		w.halt(n)
	} else {
		w.crash(n, blow, s.duration("at-sync-within", 0))
	}
	n.disk.setFault("") // a node may refuse to start on a bad disk
	w.tell(func(m *model.Model) { m.Down(n.number, blow) })
	switch s.text("how", "") {
	case "wipe":
		n.disk = nil
	case "damage":
		w.say("  a bit is flipped in %s", n.disk.flipBit("journal/replicas"))
	}
}

// start starts a node, perhaps on a disk that something else has filled.
func (w *world) start(s Step) {
	if n := w.nodes[s.node()]; n != nil && n.process == nil && n.disk != nil {
		time.Sleep(10 * time.Millisecond) // no process starts in the millisecond in which the last one made its message ids
		w.tell(func(m *model.Model) { m.Up(n.number) })
		if s.text("disk", "") == "full" {
			w.tell(func(m *model.Model) { m.Disk(n.number, true, true) })
			n.disk.setFault("full")
		}
		w.boot(n)
	}
}

// lose ends a node only if the mesh says that all is well, as docs/replication.md tells operators to. The others must then go on, and
// nothing is lost if its disk is wiped, or a replica on it is damaged.
func (w *world) lose(s Step) {
	if len(w.running()) < max(3, len(w.nodes)) || w.nodes[s.node()] == nil || len(w.cuts) > 0 || w.degraded {
		return
	}
	w.probe(s) // a copy learns that it cannot write only by trying
	time.Sleep(2 * model.Settle)
	if !w.allIsWell() {
		return
	}
	for _, n := range w.running() {
		if n.disk.currentFault() == "flaky" && n.number != s.node() { // its next error would be a second loss, which no status can foresee
			w.mendDisk(n)
		}
	}
	w.tell(func(m *model.Model) { m.Vouch() })
	if n := w.nodes[s.node()]; s.text("how", "cleanly") == "cleanly" && n.disk.faulty() {
		s.Args = []string{"node=" + s.text("node", "1"), "how=kill"}
	}
	w.stop(s)
	time.Sleep(model.Recovery)
	w.probe(s)
}

// allIsWell reports whether every node is ready and no journal has a warning, which is when "nsqmesh journal status" succeeds.
func (w *world) allIsWell() bool {
	var all []api.Journal
	for _, n := range w.running() {
		var some api.Journals
		if w.call(n.number, nsqdPort, "GET /health/ready", "").outcome != model.OK || !w.call(n.number, nsqdPort, "GET /journals", "").into(&some) {
			return false
		}
		all = append(all, some.Journals...)
	}
	return !slices.ContainsFunc(api.MergeJournals(all), func(j api.Journal) bool { return len(j.Warnings) > 0 })
}

// forget makes the mesh forget the nodes that have lost their disks.
func (w *world) forget(Step) {
	for _, lost := range w.members() {
		if lost.disk == nil && slices.ContainsFunc(w.running(), func(n *node) bool {
			return w.call(n.number, lookupPort, "POST /mesh/forget", "", "node", nodeName(lost.number)).outcome == model.OK
		}) {
			w.remove(lost)
		}
	}
}

func (w *world) remove(n *node) {
	delete(w.nodes, n.number)
	w.tell(func(m *model.Model) { m.Gone(n.number) })
}

// join starts a new node, with the next number.
func (w *world) join(Step) {
	if len(w.nodes) < maxNodes && len(w.running()) > 0 {
		n := w.addNode()
		w.tell(func(m *model.Model) { m.Up(n.number) })
		w.boot(n)
	}
}

// drain empties a node. It leaves if that succeeds and then=leave; otherwise the drain is cancelled.
func (w *world) drain(s Step) {
	n := w.nodes[s.node()]
	if n == nil || n.process == nil || len(w.running()) < 2 {
		return
	}
	leave := s.text("then", "leave") == "leave"
	var over func()
	w.tell(func(m *model.Model) { over = m.Drain(n.number) })
	defer w.tell(func(*model.Model) { over() })
	if leave {
		w.mendDisk(n)
	}
	stay := map[bool]string{false: "true"}[leave]
	var drain api.Drain
	answered := w.call(n.number, nsqdPort, "POST /drain", "", "wait", s.text("wait", "0s"), "timeout", "20s", "stay", stay).into(&drain)
	for end := time.Now().Add(patience); answered && drain.State != "failed" && (leave || drain.State != "drained"); {
		if time.Now().After(end) {
			w.broken("progress", "the drain of node %d neither ends nor fails: %+v", n.number, drain)
			return
		}
		time.Sleep(time.Second)
		answered = w.call(n.number, nsqdPort, "GET /drain", "").into(&drain)
	}
	if a := w.call(n.number, nsqdPort, "POST /drain/cancel", ""); a.outcome == model.OK || strings.Contains(a.text, "NOT_DRAINING") {
		return
	}
	select {
	case <-n.process.ended:
		w.halt(n)
		w.remove(n)
	case <-time.After(patience):
		w.broken("progress", "node %d neither leaves nor lets its drain be cancelled", n.number)
	}
}

// moveLeader has the catalog group take a snapshot and choose a node as its leader.
func (w *world) moveLeader(s Step) {
	w.call(s.node(), lookupPort, "POST /raft/snapshot", "")
	w.call(s.node(), lookupPort, "POST /raft/transfer", "", "to", nodeName(s.node()))
}

// cut separates one or two nodes from another one, or from all others. Clients still reach all.
func (w *world) cut(s Step) {
	w.tell(func(m *model.Model) { m.Fault("cut", true) })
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
	w.tell(func(m *model.Model) { m.Fault("links", true) })
	w.setLinks(s)
	w.degraded = true
}

func (w *world) setLinks(s Step) {
	w.net.SetLatency(s.duration("delay", w.script[0].duration("delay", simnet.DefaultLatency)))
	w.net.SetLoss(s.number("loss", 0))
	w.net.SetBandwidth(s.number("bytes-per-second", 0))
}

// breakDisk gives a disk a fault: it is low on space or full, its reads, its writes or its syncs fail, or one in ten writes and syncs does.
func (w *world) breakDisk(s Step) {
	if n := w.nodes[s.node()]; n != nil && n.process != nil {
		fault := s.text("fault", "full")
		w.tell(func(m *model.Model) { m.Disk(n.number, true, fault == "low" || fault == "full") })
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
		m.Fault("cut", false)
		m.Fault("links", false)
	})
}
