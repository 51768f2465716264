package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// throttled is the fault of a disk on which each sync of a log, of a vote and of syncProbe takes the same long time.
const throttled = "throttled"

// syncProbe is the file with which a node tests the speed of its disk.
const syncProbe = "nsqmesh.sync-probe"

// throttleOneDisk slows a disk down for minutes, and then mostly ends another node, so that elections need the slow
// one. Progress is judged on a topic of its own, which nothing pauses or fills.
func (p *planner) throttleOneDisk() {
	nodes := some(p, p.members(), 2)
	slow, lost := nodes[0], nodes[1] // the set-up needs only the first, because "lose" may have replaced either
	p.add("restore")
	p.add("await-whole")
	p.add("policy node=%d topic=events replicas=3 {,key=topic home=%s,key=topic}", slow, nodeName(slow))
	p.add("create topic=events channel=billing")
	p.add("wait for=6s")
	p.add("publish node=%d topic=events", slow)
	p.add("await-whole")
	p.add("throttle node=%d sync={600ms,1s,2s}", slow)
	p.add("traffic node=%d topic=events count=10 every=1s", slow)
	if p.IntN(3) > 0 {
		p.add("await-progress topic=events")
		p.take(pick(p, p.moves...))
	}
	if p.IntN(4) > 0 {
		p.add("stop node=%d %s", lost, p.blow())
	}
	p.add("await-progress topic=events")
	p.add("heal")
	p.add("restore")
}

// throttle makes a disk slow until "heal".
func (w *world) throttle(s Step) {
	if n := w.nodes[s.node()]; n != nil && n.process != nil {
		invariants.Sometimes("fault: a disk stays slow")
		n.disk.throttledSync.Store(int64(s.duration("sync", time.Second)))
		n.disk.idleSince.Store(time.Now().UnixNano())
		w.breakDisk(stepf("disk node=%d fault=%s", n.number, throttled))
	}
}

// isIdle reports whether a throttled disk has long had no slow sync, so that its node cannot know that it is slow.
// That happens if the node has no replica of the busy journals. A node that doubts its disk keeps testing it.
func (d *disk) isIdle() bool {
	return time.Since(time.Unix(0, d.idleSince.Load())) > 30*time.Second
}

// awaitProgress demands what the model does not during a fault: that all journals have leaders, and that the healthy
// nodes take and deliver the messages of a topic. That must hold with one throttled disk and one node down.
func (w *world) awaitProgress(s Step) {
	healthy := slices.DeleteFunc(w.running(), func(n *node) bool { return n.disk.currentFault() == throttled })
	if len(healthy) == 0 || len(healthy) == len(w.running()) {
		return
	}
	w.consume(stepf("consume id=9 node=%d topic=%s channel=%s ready=50", healthy[0].number, s.topic(), s.text("channel", "billing")))
	invariants.Sometimes("check: progress beside a slow disk")
	for began := time.Now(); ; time.Sleep(2 * time.Second) {
		obstacle := w.obstacleToProgress(s.topic())
		if obstacle == "" {
			w.awaitEmpty(s)
			return
		}
		if time.Since(began) > patience {
			w.broken("progress", "after %v beside a slow disk, %s", patience, obstacle)
			return
		}
	}
}

// mayCrawl reports whether a topic has the known issue that each of its jobs waits for several slow commits: it is
// ordered, and needs a disk whose syncs take seconds. That is so if a node is down, or the slow node must keep leading.
func (w *world) mayCrawl(topic string) (may bool) {
	hasSlowDisk := slices.ContainsFunc(w.running(), func(n *node) bool {
		return n.disk.currentFault() == throttled && time.Duration(n.disk.throttledSync.Load()) >= 2*time.Second
	})
	nodeIsDown := len(w.running()) < len(w.nodes)
	w.tell(func(m *model.Model) { may = hasSlowDisk && (nodeIsDown || m.SlowDiskMayLead()) && m.HasKeys(topic) })
	return may
}

// obstacleToProgress returns the first thing that awaitProgress still waits for, or "".
func (w *world) obstacleToProgress(topic string) string {
	var all []api.Journal
	slow := ""
	for _, n := range w.running() {
		if n.disk.currentFault() == throttled && !n.disk.isIdle() {
			slow = nodeName(n.number)
		}
		p := publication{topic: topic, by: "tcp"}
		w.tell(func(*model.Model) { p.bodies = []string{w.newBody(0)} })
		if !w.publishOnce(n.number, p) && !n.disk.faulty() {
			return fmt.Sprintf("node %d refuses a publish", n.number)
		}
		var some api.Journals
		w.call(n.number, nsqdPort, "GET /journals", "").into(&some)
		all = append(all, some.Journals...)
	}
	mustHandOver := false
	w.tell(func(m *model.Model) { mustHandOver = !m.SlowDiskMayLead() })
	for _, j := range api.MergeJournals(all) {
		switch {
		case j.Role != "leader":
			return fmt.Sprintf("journal %s has no leader", j.ID)
		case j.Leader == slow && mustHandOver && len(w.running()) == len(w.nodes):
			return fmt.Sprintf("%s still leads journal %s", slow, j.ID)
		}
	}
	return ""
}
