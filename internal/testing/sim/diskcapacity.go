package sim

import (
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/syserr"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// With "mesh disk-size=N" each disk holds that many bytes, and all files in its directory count. That is no fault, so
// no step repairs it: nodes stop, start and deliver on the disks that their backlogs have filled.

// inBlocks returns the space that a file of some size takes.
func inBlocks(size int64) int64 {
	return (size + model.BlockSize - 1) / model.BlockSize * model.BlockSize
}

// freeBytes returns what the files leave of a disk that has a size. It takes no lock.
func (d *disk) freeBytes() int64 {
	free := d.size
	_ = filepath.Walk(d.dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() { // files come and go
			free -= inBlocks(info.Size())
		}
		return nil
	})
	return max(free, 0)
}

// fitting returns how many of n bytes at an offset the disk's size allows.
func (f *diskFile) fitting(offset, n int64) int64 {
	if f.disk.size == 0 {
		return n
	}
	largest := inBlocks(f.size())
	if offset+n > largest {
		largest += f.disk.freeBytes()
	}
	return min(max(largest-offset, 0), n)
}

// pileUp publishes at one node until a few calls have failed, or all disks together could have been filled.
func (w *world) pileUp(s Step) {
	const mostRefusals = 3
	count, size := s.number("count", 1), s.number("size", 20_000)
	left := s.number("bytes", len(w.nodes)*w.script[0].number("disk-size", 0)*5/4)
	for refusals := 0; left > 0 && refusals < mostRefusals; left -= count * size {
		p := publication{topic: s.topic(), by: s.text("by", "tcp-batch")}
		w.tell(func(*model.Model) {
			for range count {
				p.bodies = append(p.bodies, w.newBody(size))
			}
		})
		if time.Sleep(20 * time.Millisecond); !w.publishOnce(s.node(), p) {
			refusals++
		}
	}
}

// crowdOut lets another program take all free space of a disk, for good.
func (w *world) crowdOut(s Step) {
	if n := w.nodes[s.node()]; n != nil && n.disk != nil && n.disk.size > 0 {
		invariants.Sometimes("fault: another program takes the rest of a disk")
		bytes := n.disk.freeBytes()
		file, err := os.CreateTemp(n.disk.dir, "other-program")
		must(err)
		must(file.Truncate(bytes))
		must(file.Close())
		w.tell(func(m *model.Model) { m.TakenByOthers(n.number, bytes) })
	}
}

// freeBytesOf returns the free space of a node's disk. Unlike w.nodes, it is safe for all goroutines.
func (w *world) freeBytesOf(node int) int64 {
	if d, started := w.latestDisks.Load(node); started {
		return d.(*disk).freeBytes()
	}
	return 0
}

// mayFailToStop reports whether the guarantees allow the error with which a node has stopped.
func (w *world) mayFailToStop(n *node, err error) (may bool) {
	w.tell(func(m *model.Model) { may = syserr.NoSpace(err) && m.MayLackRoomToStop(n.number) })
	return may
}

// fillDisks is a whole plan, in which the backlogs of memory topics fill the disks while their workers are away.
func (p *planner) fillDisks() {
	p.nodes = pick(p, 1, 1, 2, 3)
	p.add("mesh nodes=%d durability=memory disk-size={1500000,2500000} mem-queue-size={0,3,6,6,12,30} batch={1,2} {,,delay=5ms} {,,lag=2ms} seed=%d",
		p.nodes, p.IntN(1000))
	for _, topic := range p.topics {
		for _, channel := range p.channels {
			p.add("create topic=%s channel=%s", topic, channel)
		}
	}
	p.add("wait")
	if len(p.channels) > 1 && p.IntN(2) == 0 {
		p.add("consume id=1 node=NODE TOPIC channel=billing ready=2 work=1ms")
	} else if p.IntN(3) == 0 {
		p.add("pause node=NODE TOPIC")
	}
	if node := 1 + p.IntN(p.nodes); p.nodes > 1 && p.IntN(2) == 0 { // it cannot save its memory, while the others have room
		p.add("pile-up node=%d TOPIC size={2000,9000} bytes={20000,50000,400000}", node)
		p.add("crowd-out node=%d", node)
		p.add("wait for=6s")
		p.add("stop node=%d", node)
		p.add("start node=%d", node)
		p.add("wait")
	}
	for range 1 + p.IntN(3) {
		p.add("pile-up node=NODE TOPIC count={1,1,3} size={9000,20000,20000} by={tcp-batch,http-batch} {,,,bytes=1500000}")
		switch p.IntN(8) {
		case 0:
			p.add("unpause node=NODE TOPIC")
		case 1, 2:
			p.add("drain node=NODE then=cancel")
		case 3:
			p.add("consume id=2 node=NODE TOPIC CHANNEL ready=2 work=100ms answer={finish,requeue,ignore}")
			p.add("wait for=2s")
			p.add("close id=2")
		case 4:
			p.add("{crowd-out node=NODE,look}")
		}
		p.wait()
		onEveryNode("stop node=%d")(p)
		onEveryNode("start node=%d")(p)
		p.add("wait")
	}
}
