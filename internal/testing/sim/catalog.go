package sim

import (
	"os"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/sockets"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

var _ sockets.CatalogDisk = (*disk)(nil)

// BeforeCatalogWrite implements sockets.CatalogDisk. It appends one byte to a file beside raft.db and
// syncs it, which meets the same errors, delays and crashes as a write to a journal's log.
func (d *disk) BeforeCatalogWrite() error {
	handle, err := d.Open(filepath.Join(d.dir, "raft", "writes"), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	defer handle.Close()
	f := handle.(*diskFile)
	f.inLog = true
	if _, err := f.WriteAt([]byte{0}, f.size()); err != nil {
		invariants.Sometimes("fault: a write to the catalog's log fails")
		return err
	}
	return f.Sync()
}

// turnGroupOff returns to gossip. If all nodes have learnt of that, none is a candidate from its next start on.
func (w *world) turnGroupOff(s Step) {
	w.hasCatalog = false
	outcome := w.call(s.node(), lookupPort, "POST /raft/off", "").outcome
	time.Sleep(model.Settle)
	w.tell(func(m *model.Model) { w.groupIsOff = w.groupIsOff || (outcome == model.OK && m.Settled()) })
	if w.groupIsOff {
		invariants.Sometimes("fault: the catalog group is turned off")
	}
}

// resetBesideABadDisk deletes a queue and uses its name again while a node's disk fails. In a catalog
// group, that node cannot store the two changes.
func (p *planner) resetBesideABadDisk() {
	topic, lagging := p.beginTopic("lagging", pick(p, "", "", p.storage)), p.node()
	publish := onEveryNode("publish node=%d count=2 " + topic)
	publish(p)
	p.add("disk node=%d fault={writes,syncs,full,stall,slow}", lagging)
	if p.IntN(2) == 0 {
		p.add("create node=NODE %s channel=late port=lookupd", topic)
	}
	p.reset(p.node(), topic)
	p.add("wait for={1ms,6s}")
	publish(p)
	p.add("heal")
	p.add("wait for=6s")
}

// missResetWithABadDisk lets a node return after the echo of a delete has ended, with a disk on which its
// catalog cannot catch up.
func (p *planner) missResetWithABadDisk() {
	topic, nodes := p.beginTopic("overdue", ""), some(p, p.members(), 2)
	publish := onEveryNode("publish node=%d count=2 " + topic)
	publish(p)
	p.add("wait for=6s")
	p.add("disk node=%d fault={writes,syncs,full}", nodes[0])
	p.add("cut node=%d", nodes[0])
	p.add("wait for=6s")
	p.reset(nodes[1], topic)
	p.add("wait for=70s")
	p.add("heal")
	p.add("disk node=%d fault={writes,syncs,full}", nodes[0])
	p.add("wait for={1ms,12s,12s}")
	publish(p)
	p.add("heal")
	p.add("wait for=6s")
}

// outliveGroup ends the catalog group as the manual says, and uses its channels and pauses on a new node.
func (p *planner) outliveGroup() {
	p.add("restore")
	topic := "topic=declared"
	p.add("create node=NODE %s channel=billing port=lookupd", topic)
	p.add("create node=NODE %s channel=audit port=lookupd", topic)
	p.add("{pause,unpause} node=NODE %s channel=billing", topic)
	p.add("group-off node=NODE")
	p.restartInTurn()
	p.add("wait for=6s")
	p.add("join")
	p.nodes++
	p.add("wait for=6s")
	p.add("consume id=9 node=%d %s channel=billing", p.nodes, topic)
	p.add("publish node=%d %s count=3", p.nodes, topic)
}
