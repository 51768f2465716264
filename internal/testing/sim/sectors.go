package sim

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// badSector makes a written sector unreadable, in the last file of a pattern. That excuses no message: either the sector comes back before
// a node may give it up, or the file is one whose content the node has twice.
func (w *world) badSector(s Step) {
	n := w.nodes[s.node()]
	if n == nil || n.process == nil {
		return
	}
	mend := n.disk.hideSector(s.text("file", "journal/*/log/state"))
	lasts := s.duration("for", 0)
	if lasts == 0 {
		return
	}
	w.tell(func(m *model.Model) { m.Disk(n.number, true, false) })
	time.Sleep(lasts)
	mend()
	w.tell(func(m *model.Model) { m.Disk(n.number, n.disk.faulty(), false) })
}

func (d *disk) hideSector(pattern string) (mend func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	paths, err := filepath.Glob(filepath.Join(d.dir, pattern))
	must(err)
	for _, path := range slices.Backward(paths) {
		content, _ := os.ReadFile(path) // it may have been removed just now
		written := len(bytes.TrimRight(content, "\x00"))
		if written == 0 {
			continue
		}
		invariants.Sometimes("fault: a bad sector in a file that no other node has")
		state, offset := d.stateOf(path), int64(d.rng.IntN(written)/sectorSize*sectorSize)
		state.unreadable[offset] = true
		return func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			delete(state.unreadable, offset)
		}
	}
	return func() {}
}

func (d *disk) hasBadSector() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.files, func(f *fileState) bool { return len(f.unreadable) > 0 })
}

// silence restarts a node with one replica that it may never open again, if the mesh says that all is well. It waits out the grace.
func (w *world) silence(s Step) {
	n := w.nodes[s.node()]
	if n == nil || !w.mayLoseOne(s) {
		return
	}
	w.stop(stepf("stop node=%d", n.number))
	logs, err := filepath.Glob(filepath.Join(n.disk.dir, "journal/replicas/*/*/log"))
	must(err)
	if len(logs) > 0 {
		invariants.Sometimes("fault: a replica stays silent on a live node")
		n.disk.mu.Lock()
		n.disk.forbidden = strings.TrimPrefix(logs[n.disk.rng.IntN(len(logs))], n.disk.dir)
		n.disk.mu.Unlock()
	}
	w.start(s)
	w.tell(func(m *model.Model) { m.Disk(n.number, true, false) })
	w.awaitWhole(s)
	w.tell(func(m *model.Model) { m.Disk(n.number, false, false) })
}

// meetBadSector has a channel read a backlog while a sector fails, or starts a node on one that stays bad.
func (p *planner) meetBadSector() {
	node := p.node()
	if p.durable() && p.IntN(2) == 0 {
		p.add("traffic node=%d TOPIC count=12 every=100ms", node)
		p.add("sector node=%d file={journal/*/log/state,nsqmesh.id}", node)
		p.add("stop node=%d %s", node, p.blow())
		p.add("start node=%d", node)
		return
	}
	topic, file := "topic="+pick(p, p.topics...), "*.diskqueue.0*.dat"
	if p.durable() {
		file = "journal/*/log/*.log"
	}
	p.add("create %s channel=late", topic)
	p.add("publish node=%d %s count=20 size=600", node, topic)
	p.add("traffic node=%d %s count=12 every=500ms", node, topic)
	p.add("consume id=8 node=%d %s channel=late ready=1 work=300ms", node, topic)
	p.add("sector node=%d file=%s for={3s,8s}", node, file)
}

func (p *planner) silenceReplica() {
	p.add("hum node=NODE every=300ms")
	p.add("silence node=NODE")
}

// wearOutDisk ends some plans with one of these faults, when the disks hold the most.
func (p *planner) wearOutDisk() {
	switch {
	case p.nodes > 5 || p.IntN(4) > 0:
	case !p.replicated():
		p.meetBadSector()
	case p.script[0].duration("replica-grace", 0) > 0:
		p.silenceReplica()
	}
}
